"""`Client`: the API's verbs, typed by kind."""

from __future__ import annotations

import codecs
import logging
import threading
import time
import warnings
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime
from typing import Any, TypeVar

import grpc
from google.protobuf.message import Message

from .channel import open_channel
from .config import Config
from .errors import ApiError, api_error
from .kinds import AnyObject, K, reader
from .proto.forestay.api.v1 import history_pb2 as past
from .proto.forestay.api.v1 import objects_pb2 as api
from .proto.forestay.api.v1.object_pb2 import Object
from .proto.forestay.api.v1.transactions_pb2 import CommitRequest, CommitResponse
from .proto.forestay.node.v1 import node_pb2 as node
from .requests import Patch, PatchType, Propagation, Requests
from .transaction import Transaction
from .watch import Backoff, Event, WatchState

Answer = TypeVar("Answer", bound=Message)
Result = TypeVar("Result")

CALL_SECONDS = 60.0
# The server sends a message on a watch at least every 10 s.
SILENCE_SECONDS = 30.0


class ObjectList(list[K]):
    """Objects, and the revision of the cluster at which they were all so."""

    def __init__(self, objects: Iterable[K], revision: int) -> None:
        super().__init__(objects)
        self.revision = revision


class Client:
    """A client of the masters of one cluster. It connects when it is first used, and threads may share it.

    `namespace` is that of the configuration where a call gives none; "" lists and watches all namespaces.
    """

    def __init__(self, config: Config, field_manager: str = "forestay-python") -> None:
        """`field_manager` owns the fields that this client writes."""
        self.namespace = config.namespace
        self.field_manager = field_manager
        # Receives the server's warnings, and one message for each outage that a watch waits out.
        self.on_warning: Callable[[str], None] = logging.getLogger("forestay").warning
        self._is_closed = False
        self._config = config
        self._channel = open_channel(config)

    @classmethod
    def from_kubeconfig(cls, path: str | None = None, context: str | None = None) -> Client:
        """As kubectl finds it: `path`, else $KUBECONFIG, else ~/.kube/config."""
        return cls(Config.from_kubeconfig(path, context))

    @classmethod
    def in_pod(cls) -> Client:
        """As the service account of the pod in which this program runs."""
        return cls(Config.in_pod())

    @classmethod
    def with_token(cls, server: str | Sequence[str], token: str, ca: bytes | None = None) -> Client:
        """`server` is https://host:port, or a list of all masters; `ca` is their authority in PEM."""
        return cls(Config([server] if isinstance(server, str) else server, ca=ca, token=lambda: token))

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the connection, and the watches on it."""
        self._is_closed = True
        self._channel.close()

    @property
    def channel(self) -> grpc.Channel:
        """The authenticated connection, for generated stubs."""
        return self._channel

    def get(self, kind: type[K], name: str, namespace: str | None = None) -> K:
        request = api.GetRequest(target=self._target(kind, namespace, name))
        return reader(kind)(self._call("Get", request, Object, is_read=True))

    def list(self, kind: type[K], namespace: str | None = None, labels: str = "", fields: str = "") -> ObjectList[K]:
        """All objects that match: `labels="app=web"`, `fields="spec.nodeName=n1"`."""
        selection = api.Selection(labels=labels, fields=fields)
        request = api.ListRequest(target=self._target(kind, namespace), selection=selection)

        def read() -> ObjectList[K]:
            found: ObjectList[K] = ObjectList([], 0)
            for chunk in self._stream("forestay.api.v1.Objects/List", request, api.ListResponse, CALL_SECONDS):
                found.revision = chunk.revision
                found.extend(map(reader(kind), chunk.items))
            return found

        return _twice(read)

    def watch(
        self,
        kind: type[K],
        namespace: str | None = None,
        labels: str = "",
        fields: str = "",
        since: ObjectList[K] | None = None,
        timeout: float | None = None,
    ) -> Iterator[Event[K]]:
        """Changes since that list of the same selection, or else first an ADDED for each object. It goes on when a
        connection, a server or the revision is lost, and misses no object's change of state. It ends after `timeout`
        seconds, if given, but raises if the initial state has not arrived. Errors that a retry cannot fix are raised at once."""
        state = WatchState(since.revision if since is not None else 0, since or (), reader(kind))
        selection = api.Selection(labels=labels, fields=fields)
        target, backoff = self._target(kind, namespace), Backoff()
        deadline = None if timeout is None else time.monotonic() + timeout
        is_synced = since is not None
        failure: ApiError | None = None
        while not self._is_closed:
            left = None if deadline is None else deadline - time.monotonic()
            if left is not None and left <= 0:
                if failure is not None and not is_synced:
                    raise failure
                return
            watched = api.WatchSet(target=target, selection=selection, from_revision=state.open())
            request = api.WatchRequest(sets=[watched])
            try:
                for response in self._stream("forestay.api.v1.Objects/Watch", request, api.WatchResponse, left, SILENCE_SECONDS):
                    backoff.failures, failure = 0, None
                    is_synced |= response.synced
                    if response.revision < state.revision:
                        # The store was restored from a backup.
                        state.expire()
                        break
                    yield from state.receive(response)
            except ApiError as error:
                if error.code == 410:
                    state.expire()
                elif not error.is_transient:
                    raise
                elif failure is None and not self._is_closed:
                    failure = error
                    if error.code != 504:
                        self.on_warning(f"the watch of {target.resource} failed and will be retried: {error}")
            wait = backoff.wait()
            time.sleep(wait if deadline is None else max(0.0, min(wait, deadline - time.monotonic())))

    def create(self, object: K, *, dry_run: bool = False) -> K:
        return reader(type(object))(self._call("Create", self._requests(dry_run).create(object), Object))

    def update(self, object: K, *, dry_run: bool = False) -> K:
        """Replaces all but the status. If the object has a resource_version, it must be the newest."""
        return reader(type(object))(self._call("Update", self._requests(dry_run).update(object), Object))

    def update_status(self, object: K, *, dry_run: bool = False) -> K:
        return reader(type(object))(self._call("UpdateStatus", self._requests(dry_run).update(object), Object))

    def apply(self, object: K, force: bool = False, *, status: bool = False, dry_run: bool = False) -> K:
        """Server-side apply: creates the object or sets these fields, even to False, 0 or "".

        `force` takes over fields of other managers. `status` writes the status subresource."""
        return reader(type(object))(self._call("Patch", self._requests(dry_run).apply(object, force, status), Object))

    def patch(
        self,
        kind: type[K],
        name: str,
        patch: Patch,
        namespace: str | None = None,
        *,
        type: PatchType | None = None,
        force: bool = False,
        status: bool = False,
        dry_run: bool = False,
    ) -> K:
        """`patch` uses JSON names. By default, a list is a JSON patch, and a dictionary is a strategic merge patch or,
        for custom objects, a merge patch."""
        request = self._requests(dry_run).patch(kind, name, patch, namespace, type, force, status)
        return reader(kind)(self._call("Patch", request, Object))

    def delete(
        self,
        kind: type[K],
        name: str,
        namespace: str | None = None,
        grace_seconds: int | None = None,
        *,
        propagation: Propagation | None = None,
        uid: str | None = None,
        resource_version: str | None = None,
        dry_run: bool = False,
    ) -> bool:
        """Whether the object is gone already: a grace period or finalizers may keep it for a while.

        By default, dependents are deleted in the background. `uid` and `resource_version` are preconditions."""
        request = self._requests(dry_run).delete(kind, name, namespace, grace_seconds, propagation, uid, resource_version)
        return self._call("Delete", request, api.DeleteResponse).gone

    def delete_collection(
        self,
        kind: type[K],
        namespace: str | None = None,
        labels: str = "",
        fields: str = "",
        *,
        grace_seconds: int | None = None,
        propagation: Propagation | None = None,
        dry_run: bool = False,
    ) -> int:
        """Deletes all objects that match, and returns their number."""
        each = self._requests(dry_run).delete(kind, "", namespace, grace_seconds, propagation)
        selection = api.Selection(labels=labels, fields=fields)
        request = api.DeleteCollectionRequest(target=each.target, selection=selection, options=each.options)
        return self._call("DeleteCollection", request, api.DeleteCollectionResponse).deleted

    def transaction(self) -> Transaction:
        """Starts a set of atomic writes: `client.transaction().create(first).update(second).commit()`."""

        def send(request: CommitRequest) -> CommitResponse:
            return self._call("Commit", request, CommitResponse, service="Transactions")

        return Transaction(self._requests(), send, self.on_warning)

    def history(
        self, kind: type[AnyObject] | None = None, name: str = "", namespace: str | None = None, since: datetime | None = None
    ) -> Iterator[past.Change]:
        """Who changed what, newest first: of an object, a kind, or a namespace."""
        target = self._target(kind, namespace, name) if kind else api.Target(namespace=self._namespace(namespace), name=name)
        request = past.ListChangesRequest(target=target, since=int(since.timestamp() * 1000) if since else 0)
        while True:
            page = self._call("List", request, past.ListChangesResponse, is_read=True, service="History")
            yield from page.changes
            if not page.next_revision:
                return
            request.before_revision = page.next_revision

    def list_at(self, kind: type[K], when: datetime, name: str = "", namespace: str | None = None) -> Sequence[K]:
        """The objects as they were declared then, without their status. Warns of what the history lacks."""
        request = past.GetPastRequest(target=self._target(kind, namespace, name), time=int(when.timestamp() * 1000))
        answer = self._call("GetPast", request, past.GetPastResponse, is_read=True, service="History")
        for warning in answer.warnings:
            warnings.warn(warning, stacklevel=2)
        return [reader(kind)(one) for one in answer.objects]

    def logs(
        self,
        pod: str,
        namespace: str | None = None,
        container: str = "",
        follow: bool = False,
        previous: bool = False,
        tail_lines: int | None = None,
    ) -> Iterator[str]:
        """The lines of a container's log, without their ends. With `follow`, those to come as well."""
        target = node.Container(namespace=self._namespace(namespace), pod=pod, container=container)
        request = node.LogsRequest(target=target, follow=follow, previous=previous, tail_lines=tail_lines)
        timeout = None if follow else CALL_SECONDS
        decoder, rest = codecs.getincrementaldecoder("utf-8")(errors="replace"), ""
        for response in self._stream("forestay.node.v1.Node/Logs", request, node.LogsResponse, timeout):
            *lines, rest = (rest + decoder.decode(response.chunk)).split("\n")
            yield from lines
        if rest:
            yield rest

    def _namespace(self, namespace: str | None) -> str:
        return self.namespace if namespace is None else namespace

    def _target(self, kind: type[K], namespace: str | None, name: str = "") -> api.Target:
        return self._requests().target(kind, namespace, name)

    def _requests(self, dry_run: bool = False) -> Requests:
        return Requests(self.namespace, self.field_manager, dry_run)

    def _report_warnings(self, call: Any) -> None:
        for key, value in call.initial_metadata() or ():
            if key == "warning":
                self.on_warning(value)

    def _call(
        self, method: str, request: Message, answer: type[Answer], is_read: bool = False, service: str = "Objects"
    ) -> Answer:
        call = self._channel.unary_unary(
            f"/forestay.api.v1.{service}/{method}",
            request_serializer=_serialize,
            response_deserializer=answer.FromString,
        )

        def once() -> Answer:
            try:
                response, ended = call.with_call(request, timeout=CALL_SECONDS)
            except grpc.RpcError as error:
                raise api_error(error) from None
            self._report_warnings(ended)
            return response

        # A write may have happened although its connection broke.
        return _twice(once) if is_read else once()

    def _stream(
        self, method: str, request: Message, answer: type[Answer], timeout: float | None, silence: float | None = None
    ) -> Iterator[Answer]:
        """The answers, until the server ends them or is silent for too long."""
        channel = self._channel
        call: Any = channel.unary_stream(
            f"/{method}", request_serializer=_serialize, response_deserializer=answer.FromString
        )(request, timeout=timeout)

        def leave() -> None:
            # The server hangs, and its connection does not break: the next calls use another one.
            if self._channel is channel and not self._is_closed:
                self._channel = open_channel(self._config)
            call.cancel()

        guard = _Guard(leave, silence) if silence is not None else None
        try:
            while True:
                if guard is not None:
                    guard.waiting_since = time.monotonic()
                response = next(call, None)
                if guard is not None:
                    guard.waiting_since = None
                if response is None:
                    return
                yield response
        except grpc.RpcError as error:
            raise api_error(error) from None
        finally:
            if guard is not None:
                guard.ended.set()
            call.cancel()


class _Guard(threading.Thread):
    """Leaves a stream once somebody has waited for its next message for too long."""

    def __init__(self, leave: Callable[[], None], silence: float) -> None:
        super().__init__(daemon=True, name="forestay-watch")
        self.leave, self.silence = leave, silence
        self.waiting_since: float | None = None
        self.ended = threading.Event()
        self.start()

    def run(self) -> None:
        while not self.ended.wait(self.silence / 10):
            since = self.waiting_since
            if since is not None and time.monotonic() - since > self.silence:
                self.leave()
                return


def _twice(read: Callable[[], Result]) -> Result:
    """Repeats a read once if its connection broke: the next one may lead to another server."""
    try:
        return read()
    except ApiError as error:
        if not error.is_broken:
            raise
        return read()


def _serialize(message: Message) -> bytes:
    return message.SerializeToString()
