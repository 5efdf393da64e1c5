"""What all mocks share."""

import http.client
import json
import ssl
import threading
from abc import ABC, abstractmethod
from contextlib import closing
from enum import StrEnum, auto
from pathlib import Path
from typing import Any, NamedTuple

from harness import Cluster
from harness.bystander import API_PORT, Tenant


class Fault(StrEnum):
    DOWN = auto()
    HANGING = auto()
    NONSENSE = auto()


class Request(NamedTuple):
    """A request to the API server, which unlike kubectl's is never retried."""

    path: str
    body: object = None

    def send(self, tenant: Tenant, token: str | None = None) -> http.client.HTTPSConnection:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        connection = http.client.HTTPSConnection(tenant.cluster.address, API_PORT, timeout=60, context=tls)
        headers = {"Authorization": f"Bearer {token or tenant.token}", "Content-Type": "application/json"}
        with tenant.client.network():
            connection.request("POST" if self.body else "GET", self.path, json.dumps(self.body) if self.body else None, headers)
        return connection

    def result(self, tenant: Tenant, token: str | None = None, timeout: float = 3) -> Any:
        with closing(self.send(tenant, token)) as connection:
            connection.sock.settimeout(timeout)
            response = connection.getresponse()
            body = response.read().decode()
        assert response.status < 300, f"{self.path}: {response.status} {body}"
        return json.loads(body)


class Dependency(ABC):
    """A mock, and some work of `tenant` that needs it."""

    cluster: Cluster
    tenant: Tenant
    faults = tuple(Fault)

    def __init__(self, parent: Path) -> None:
        self.name = type(self).__name__.lower()
        self.directory = parent / self.name
        self.directory.mkdir()
        self.fault: Fault | None = None
        self.released = threading.Event()
        self.generation = 0

    def prepare(self) -> list[str]:
        """Creates what must exist before the cluster starts, and returns flags for `forestay up`."""
        return []

    def install(self, tenant: Tenant) -> None:
        self.cluster, self.tenant = tenant.cluster, tenant
        self.set_fault(None)

    def set_fault(self, fault: Fault | None) -> None:
        """Applies to new calls. Those that hang do so until `release`."""
        self.fault = fault

    def release(self) -> None:
        """Fails the calls that hang."""
        self.released.set()

    def close(self) -> None:
        self.release()
        self.set_fault(Fault.DOWN)

    @property
    def work(self) -> str:
        """A unique name for the latest work."""
        return f"{self.name}-{self.generation}"

    def start_work(self) -> None:
        """Starts work that no cache can satisfy."""
        self.generation += 1

    def request(self) -> Request | None:
        """An API request that waits for the mock, if there is one."""
        return None

    @abstractmethod
    def check_work(self) -> None:
        """Raises AssertionError or OSError unless the latest work has succeeded."""


class PodDependency(Dependency):
    """The work is a Deployment."""

    def pod(self) -> dict[str, Any]:
        return {}

    def container(self) -> dict[str, Any]:
        return {}

    def start_work(self) -> None:
        super().start_work()
        labels = {"app": self.work}
        container = {"name": "main", "image": "busybox:1", "command": ["sleep", "3600"]} | self.container()
        template = {"metadata": {"labels": labels}, "spec": {"containers": [container]} | self.pod()}
        deployment = {"metadata": {"name": self.work}, "spec": {"selector": {"matchLabels": labels}, "template": template}}
        Request(f"/apis/apps/v1/namespaces/{self.tenant.name}/deployments", deployment).result(self.tenant, timeout=60)

    def check_work(self) -> None:
        pods = Request(f"/api/v1/namespaces/{self.tenant.name}/pods?labelSelector=app={self.work}").result(self.tenant)
        statuses = [pod["status"] for pod in pods["items"]]
        assert any(status["phase"] == "Running" for status in statuses), statuses[-1:]
