"""The public API of the Python package 0.3. It is type-checked against the current package, and never run or changed."""

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from typing import Literal, Protocol, TypeVar

from forestay import ApiError, Client, Config, ConfigError, Event, ObjectList, Sandbox, SandboxError, pytest_plugin, to_json
from forestay.core.v1 import Pod

K = TypeVar("K", bound=Pod)


class ReleasedClient(Protocol):
    def __enter__(self) -> Client: ...
    def close(self) -> None: ...
    def get(self, kind: type[K], name: str, namespace: str | None = ...) -> K: ...
    def list(self, kind: type[K], namespace: str | None = ..., labels: str = ..., fields: str = ...) -> ObjectList[K]: ...
    def watch(
        self,
        kind: type[K],
        namespace: str | None = ...,
        labels: str = ...,
        fields: str = ...,
        since: ObjectList[K] | None = ...,
        timeout: float | None = ...,
    ) -> Iterator[Event[K]]: ...
    def create(self, object: K) -> K: ...
    def update(self, object: K) -> K: ...
    def update_status(self, object: K) -> K: ...
    def apply(self, object: K, force: bool = ...) -> K: ...
    def delete(self, kind: type[K], name: str, namespace: str | None = ..., grace_seconds: int | None = ...) -> bool: ...
    def history(
        self, kind: type[Pod] | None = ..., name: str = ..., namespace: str | None = ..., since: datetime | None = ...
    ) -> Iterator[object]: ...
    def list_at(self, kind: type[K], when: datetime, name: str = ..., namespace: str | None = ...) -> Sequence[K]: ...
    def logs(
        self,
        pod: str,
        namespace: str | None = ...,
        container: str = ...,
        follow: bool = ...,
        previous: bool = ...,
        tail_lines: int | None = ...,
    ) -> Iterator[str]: ...


def clients() -> list[ReleasedClient]:
    config = Config(servers=[""], ca=b"", certificate=b"", key=b"", token=str, namespace="", server_name="")
    return [
        Client(config=config, field_manager=""),
        Client(Config.from_kubeconfig(path="", context="")),
        Client(Config.in_pod(folder="")),
        Client.from_kubeconfig(path="", context=""),
        Client.in_pod(),
        Client.with_token(server=[""], token="", ca=b""),
    ]


def results(pods: ObjectList[Pod], event: Event[Pod]) -> tuple[int, Literal["ADDED", "MODIFIED", "DELETED"], Pod, object]:
    return pods.revision, event.type, event.object, to_json(pods[0])


def errors(error: ApiError) -> tuple[int, str, bool, list[Exception]]:
    return error.code, error.reason, error.is_transient, [error, ConfigError(), SandboxError()]


def sandbox() -> tuple[str, object, object]:
    with Sandbox(nodes=1, program="") as started:
        started.advance(by=timedelta())
        started.close()
        return started.kubeconfig, pytest_plugin.forestay_sandbox, pytest_plugin.forestay_client
