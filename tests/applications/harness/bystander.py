"""Tenants, and one whose application must stay available while a test disturbs the cluster."""

import http.client
import json
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Unpack

from .cluster import Cluster, Namespace
from .machine import Client
from .process import Options, Result
from .tools import Tools
from .waiting import eventually

API_PORT = 6443


class Tenant(Tools):
    """A service account with the `edit` role in one namespace. Its commands run on a host of its own."""

    def __init__(self, namespace: Namespace, client: Client) -> None:
        self.cluster = namespace.cluster
        self.name = namespace.name
        self.client = client
        namespace.kubectl("create", "serviceaccount", "dev")
        namespace.kubectl("create", "rolebinding", "dev", "--clusterrole=edit", f"--serviceaccount={self.name}:dev")
        self.token = namespace.kubectl("create", "token", "dev").out.strip()
        eventually(lambda: self.kubectl("get", "pods"))

    def tool(self, name: str, *args: str | Path, **options: Unpack[Options]) -> Result:
        server = f"--server=https://{self.cluster.address}:{API_PORT}"
        access = ["--kubeconfig=/dev/null", server, "--insecure-skip-tls-verify", "-n", self.name, f"--token={self.token}"]
        return self.client.run(name, *access, *args, **options)


class Bystander(Tenant):
    """A tenant with a site behind the gateway."""

    def __init__(self, namespace: Namespace, client: Client) -> None:
        super().__init__(namespace, client)
        self.host = f"{self.name}.test"
        self.version = 0
        self.failures: list[str] = []
        self.kubectl("create", "service", "clusterip", "site", "--tcp=80:8080")
        self.kubectl("create", "ingress", "site", f"--rule={self.host}/*=site:80")
        self.roll_out()

    def deployment(self) -> dict[str, Any]:
        # The pod serves only after it has resolved a name. As PID 1, httpd ignores SIGTERM, and serves out its grace period.
        lookup = f"until nslookup -type=a site.{self.name}.svc.cluster.local; do sleep 1; done"
        container = {
            "name": "site",
            "image": "busybox:1",
            "command": ["sh", "-c", f"{lookup}; echo {self.version} >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"],
            "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 30},
        }
        labels = {"app": "site"}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
        spec = {"selector": {"matchLabels": labels}, "template": template}
        return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "site"}, "spec": spec}

    def visit(self) -> str:
        with self.client.network(), closing(http.client.HTTPConnection(self.cluster.address, timeout=30)) as connection:
            connection.request("GET", "/", headers={"Host": self.host})
            response = connection.getresponse()
            body = response.read().decode().strip()
        assert response.status == 200, f"{response.status} {body}"
        return body

    def roll_out(self, timeout: float = 90) -> float:
        """Deploys a new version, and returns the seconds until a visitor got it."""
        start = time.monotonic()
        self.version += 1
        self.kubectl("apply", "--validate=false", "-f", "-", stdin=json.dumps(self.deployment()), timeout=timeout)
        eventually(lambda: self.visit() == str(self.version), timeout)
        self.check()
        return time.monotonic() - start

    def check(self) -> None:
        assert not self.failures, f"{len(self.failures)} requests to the bystander's site failed: {self.failures[:5]}"

    def keep_visiting(self, done: threading.Event) -> None:
        while not done.wait(0.1):
            try:
                self.visit()
            except (AssertionError, OSError, http.client.HTTPException) as error:
                self.failures.append(f"{time.strftime('%X')} {error!r}")


@contextmanager
def bystander(cluster: Cluster) -> Iterator[Bystander]:
    """Visits a new site throughout the block, and fails if any visit does."""
    with cluster.namespace() as namespace, cluster.client() as client:
        tenant, done = Bystander(namespace, client), threading.Event()
        visitor = threading.Thread(target=tenant.keep_visiting, args=(done,))
        visitor.start()
        try:
            yield tenant
        finally:
            done.set()
            visitor.join()
        tenant.check()
