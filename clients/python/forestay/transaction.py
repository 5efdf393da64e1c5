"""`Transaction`: several writes, of which all or none are stored."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .errors import ApiError, TransactionError
from .kinds import AnyObject, reader
from .proto.forestay.api.v1.transactions_pb2 import CommitRequest, CommitResponse, Write
from .requests import Patch, PatchType, Propagation, Requests


class Transaction:
    """Collects writes to different objects, with the arguments of `Client`'s methods. Nothing is sent before `commit`."""

    def __init__(self, requests: Requests, send: Callable[[CommitRequest], CommitResponse], warn: Callable[[str], None]) -> None:
        self._requests, self._send, self._warn = requests, send, warn
        self._writes: list[tuple[type[AnyObject], Write]] = []

    def create(self, object: AnyObject) -> Transaction:
        return self._add(type(object), Write(create=self._requests.create(object)))

    def update(self, object: AnyObject) -> Transaction:
        return self._add(type(object), Write(update=self._requests.update(object)))

    def apply(self, object: AnyObject, force: bool = False) -> Transaction:
        return self._add(type(object), Write(patch=self._requests.apply(object, force)))

    def patch(
        self,
        kind: type[AnyObject],
        name: str,
        patch: Patch,
        namespace: str | None = None,
        *,
        type: PatchType | None = None,
        force: bool = False,
    ) -> Transaction:
        return self._add(kind, Write(patch=self._requests.patch(kind, name, patch, namespace, type, force)))

    def delete(
        self,
        kind: type[AnyObject],
        name: str,
        namespace: str | None = None,
        grace_seconds: int | None = None,
        *,
        propagation: Propagation | None = None,
        uid: str | None = None,
        resource_version: str | None = None,
    ) -> Transaction:
        request = self._requests.delete(kind, name, namespace, grace_seconds, propagation, uid, resource_version)
        return self._add(kind, Write(delete=request))

    def commit(self, *, dry_run: bool = False) -> list[Any]:
        """Returns the object of each write, in order. Raises `TransactionError` if any write is rejected."""
        response = self._send(CommitRequest(writes=[write for _, write in self._writes], dry_run=dry_run))
        results = response.results
        for result in results:
            for warning in result.warnings:
                self._warn(warning)
        if not response.accepted:
            raise TransactionError({index: ApiError(one.failure) for index, one in enumerate(results) if one.HasField("failure")})
        return [reader(kind)(result.object) for (kind, _), result in zip(self._writes, results, strict=True)]

    def _add(self, kind: type[AnyObject], write: Write) -> Transaction:
        self._writes.append((kind, write))
        return self
