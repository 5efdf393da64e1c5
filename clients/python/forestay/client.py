"""`Client`: the API's verbs, typed by kind."""

from __future__ import annotations

import codecs
import json
import socket
import threading
import time
import warnings
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime
from typing import Any, TypeVar, cast

import grpc
from google.protobuf.message import Message

from .config import Config, ConfigError
from .errors import ApiError, api_error
from .json import resource_of, to_json
from .meta.v1 import DeleteOptions
from .proto.forestay.api.v1 import history_pb2 as past
from .proto.forestay.api.v1 import objects_pb2 as api
from .proto.forestay.api.v1.object_pb2 import Object
from .proto.forestay.node.v1 import node_pb2 as node
from .watch import Backoff, Event, WatchState, metadata

K = TypeVar("K", bound=Message)
Answer = TypeVar("Answer", bound=Message)
Result = TypeVar("Result")

CALL_SECONDS = 60.0
# The server sends a message on a watch at least every 10 s.
SILENCE_SECONDS = 30.0
# In the certificate of every API server.
API_NAME = "kubernetes.default.svc"
_OPTIONS = [
    ("grpc.max_receive_message_length", 256 << 20),
    ("grpc.max_send_message_length", 256 << 20),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 3000),
    ("grpc.max_reconnect_backoff_ms", 5000),
    ("grpc.keepalive_time_ms", 10000),
    ("grpc.keepalive_timeout_ms", 10000),
    ("grpc.http2.max_pings_without_data", 0),
    # So that a new channel has a new connection.
    ("grpc.use_local_subchannel_pool", 1),
]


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
        self._is_closed = False
        self._config = config
        self._channel = _channel(config)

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

    def get(self, kind: type[K], name: str, namespace: str | None = None) -> K:
        request = api.GetRequest(target=self._target(kind, namespace, name))
        return _read(kind)(self._call("Get", request, Object, is_read=True))

    def list(self, kind: type[K], namespace: str | None = None, labels: str = "", fields: str = "") -> ObjectList[K]:
        """All objects that match: `labels="app=web"`, `fields="spec.nodeName=n1"`."""
        selection = api.Selection(labels=labels, fields=fields)
        request = api.ListRequest(target=self._target(kind, namespace), selection=selection)

        def read() -> ObjectList[K]:
            found: ObjectList[K] = ObjectList([], 0)
            for chunk in self._stream("forestay.api.v1.Objects/List", request, api.ListResponse, CALL_SECONDS):
                found.revision = chunk.revision
                found.extend(map(_read(kind), chunk.items))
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
        seconds, if given, and raises what trying again cannot mend."""
        state = WatchState(since.revision if since is not None else 0, since or (), _read(kind))
        selection = api.Selection(labels=labels, fields=fields)
        target, backoff = self._target(kind, namespace), Backoff()
        deadline = None if timeout is None else time.monotonic() + timeout
        while not self._is_closed:
            left = None if deadline is None else deadline - time.monotonic()
            if left is not None and left <= 0:
                return
            watched = api.WatchSet(target=target, selection=selection, from_revision=state.open())
            request = api.WatchRequest(sets=[watched])
            try:
                for response in self._stream("forestay.api.v1.Objects/Watch", request, api.WatchResponse, left, SILENCE_SECONDS):
                    backoff.failures = 0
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
            wait = backoff.wait()
            time.sleep(wait if deadline is None else max(0.0, min(wait, deadline - time.monotonic())))

    def create(self, object: K) -> K:
        request = api.CreateRequest(target=self._target_of(object), object=_wrap(object), options=self._options())
        return _read(type(object))(self._call("Create", request, Object))

    def update(self, object: K) -> K:
        """Replaces all but the status. If the object has a resource_version, it must be the newest."""
        request = api.UpdateRequest(target=self._target_of(object), object=_wrap(object), options=self._options())
        return _read(type(object))(self._call("Update", request, Object))

    def update_status(self, object: K) -> K:
        request = api.UpdateRequest(target=self._target_of(object), object=_wrap(object), options=self._options())
        return _read(type(object))(self._call("UpdateStatus", request, Object))

    def apply(self, object: K, force: bool = False) -> K:
        """Server-side apply: creates the object or sets these fields. `force` takes over fields of other managers."""
        request = api.PatchRequest(
            target=self._target_of(object),
            type=api.PatchRequest.APPLY,
            patch=json.dumps(to_json(object)).encode(),
            options=self._options(),
            force=force,
        )
        return _read(type(object))(self._call("Patch", request, Object))

    def delete(self, kind: type[K], name: str, namespace: str | None = None, grace_seconds: int | None = None) -> bool:
        """Whether the object is gone already: a grace period or finalizers may keep it for a while."""
        options = DeleteOptions(grace_period_seconds=grace_seconds)
        request = api.DeleteRequest(target=self._target(kind, namespace, name), options=options)
        return self._call("Delete", request, api.DeleteResponse).gone

    def history(
        self, kind: type[Message] | None = None, name: str = "", namespace: str | None = None, since: datetime | None = None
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
        return [_read(kind)(one) for one in answer.objects]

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

    def _target(self, kind: type[Message], namespace: str | None, name: str = "") -> api.Target:
        resource = resource_of(kind)
        if not resource.plural:
            raise TypeError(f"{kind.__name__} is not an API kind")
        return api.Target(
            group=resource.group,
            version=resource.version,
            resource=resource.plural,
            namespace=self._namespace(namespace) if resource.namespaced else "",
            name=name,
        )

    def _target_of(self, object: Message) -> api.Target:
        return self._target(type(object), metadata(object).namespace or None, metadata(object).name)

    def _options(self) -> api.WriteOptions:
        return api.WriteOptions(field_manager=self.field_manager)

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
                return call(request, timeout=CALL_SECONDS)
            except grpc.RpcError as error:
                raise api_error(error) from None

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
                self._channel = _channel(self._config)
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


# The field of `Object` for each kind.
_FIELDS = {
    field.message_type.full_name: field.name
    for field in Object.DESCRIPTOR.oneofs_by_name["object"].fields
    if field.message_type is not None
}


def _wrap(object: Message) -> Object:
    fields: dict[str, Any] = {_FIELDS[object.DESCRIPTOR.full_name]: object}
    return Object(**fields)


def _read(kind: type[K]) -> Callable[[Object], K]:
    field = _FIELDS[kind.DESCRIPTOR.full_name]
    return lambda object: cast(K, getattr(object, field))


def _channel(config: Config) -> grpc.Channel:
    credentials = grpc.ssl_channel_credentials(config.ca, config.key, config.certificate)
    if config.token is not None:
        credentials = grpc.composite_channel_credentials(credentials, grpc.metadata_call_credentials(_Bearer(config.token)))
    options: list[tuple[str, Any]] = list(_OPTIONS)
    addresses, name = config.addresses(), config.server_name
    if len(addresses) == 1:
        target = "dns:///" + _authority(*addresses[0])
    else:
        # gRPC tries a list of addresses in turn, and verifies one name for all.
        target, name = _address_list(addresses), name or API_NAME
    if name:
        options += [("grpc.ssl_target_name_override", name), ("grpc.default_authority", name)]
    return grpc.secure_channel(target, credentials, options)


class _Bearer(grpc.AuthMetadataPlugin):
    def __init__(self, token: Callable[[], str]) -> None:
        self.token = token

    def __call__(self, _context: grpc.AuthMetadataContext, callback: grpc.AuthMetadataPluginCallback) -> None:
        try:
            callback((("authorization", f"Bearer {self.token()}"),), None)
        except Exception as error:  # noqa: BLE001 - gRPC reports it to the caller
            callback((), error)


def _authority(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _address_list(addresses: list[tuple[str, int]]) -> str:
    found: list[tuple[str, int]] = []
    problem = ""
    for host, port in addresses:
        try:
            found += [(str(info[4][0]), port) for info in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)]
        except OSError as error:
            problem = f"look up {host}: {error}"
    if not found:
        raise ConfigError(problem)
    if not any(":" in host for host, _ in found):
        return "ipv4:" + ",".join(_authority(*address) for address in found)
    mapped = ((host if ":" in host else f"::ffff:{host}", port) for host, port in found)
    return "ipv6:" + ",".join(_authority(*address) for address in mapped)
