"""What a watch has delivered, from which it goes on without a gap. No I/O."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Generic, Literal

from .kinds import AnyObject, K, metadata
from .proto.forestay.api.v1.object_pb2 import Object
from .proto.forestay.api.v1.objects_pb2 import WatchEvent, WatchResponse


@dataclass(frozen=True)
class Event(Generic[K]):
    """A change of one object. DELETED has its last state."""

    type: Literal["ADDED", "MODIFIED", "DELETED"]
    object: K


def _key(object: AnyObject) -> tuple[str, str]:
    return metadata(object).namespace, metadata(object).name


class WatchState(Generic[K]):
    """The objects as the events so far have told them, and their revision; 0 before the first list."""

    def __init__(self, revision: int, objects: Iterable[K], read: Callable[[Object], K]) -> None:
        self.revision = revision
        self._known = {_key(object): object for object in objects}
        self._listed: dict[tuple[str, str], K] | None = None
        self._read = read

    def open(self) -> int:
        """The revision to watch from. From 0 on, all objects are listed first."""
        self._listed = None if self.revision else {}
        return self.revision

    def expire(self) -> None:
        """The revision is compacted, or of a state before a restore: the next stream lists again."""
        self.revision = 0

    def receive(self, response: WatchResponse) -> Iterator[Event[K]]:
        for event in response.events:
            object = self._read(event.object)
            if self._listed is None:
                yield from self._remove(_key(object), object) if event.type == WatchEvent.DELETED else self._put(object)
            elif event.type == WatchEvent.DELETED:
                self._listed.pop(_key(object), None)
            else:
                self._listed[_key(object)] = object
        if self._listed is not None:
            if not response.synced:
                return
            listed, self._listed = self._listed, None
            for key in [key for key in self._known if key not in listed]:
                yield from self._remove(key, self._known[key])
            for object in listed.values():
                yield from self._put(object)
        self.revision = response.revision

    def _put(self, object: K) -> Iterator[Event[K]]:
        before, now = self._known.get(_key(object)), metadata(object)
        if before is not None and metadata(before).uid != now.uid:
            yield from self._remove(_key(object), before)
            before = None
        if before is None or metadata(before).resource_version != now.resource_version:
            self._known[_key(object)] = object
            yield Event("ADDED" if before is None else "MODIFIED", object)

    def _remove(self, key: tuple[str, str], last: K) -> Iterator[Event[K]]:
        if self._known.pop(key, None) is not None:
            yield Event("DELETED", last)


class Backoff:
    """Waits from 50 ms to 5 s, each twice the one before and up to a fifth shorter at random."""

    def __init__(self) -> None:
        self.failures = 0

    def wait(self) -> float:
        delay = min(0.05 * 2.0 ** min(self.failures, 10), 5.0)
        self.failures += 1
        return delay * random.uniform(0.8, 1.0)
