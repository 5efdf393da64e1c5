"""Performs the steps of one case on a cluster, and observes their effects as a user would."""

import json
import re
import socket
import time
from collections.abc import Iterator

import facts
from client import Client, Request
from grammar import Case
from harness import eventually
from mirror import CLUSTER_SCOPED, VERSIONS, Mirror, collection
from paths import Json

# Enough to reach each of three backends.
CONNECTIONS = 40
UNITS = {"": 1, "m": 0.001, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30}


def fetch(address: str, port: int, path: str) -> str:
    try:
        with socket.create_connection((address, port), timeout=2) as connection:
            connection.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
            head, _, body = connection.makefile("rb").read().partition(b"\r\n\r\n")
        return " ".join(body.decode().split()) if b" 200 " in head else "not found"
    except OSError as error:
        return type(error).__name__


class Player:
    """Its thread must be in the machine's network."""

    def __init__(self, mirror: Mirror, case: Case) -> None:
        self.mirror = mirror
        self.case = case
        self.client = Client(mirror.endpoint)
        self.results: list[str] = []

    def objects(self, kind: str = "") -> list[Json]:
        return self.mirror.objects(self.case.name, kind)

    def send(self, method: str, path: str, body: Json, media_type: str = "json") -> None:
        # An idle connection does not survive a restart.
        self.client.connection.close()
        response = self.client.send(
            Request(method, path, [("Content-Type", f"application/{media_type}")], json.dumps(body).encode())
        )
        if response.code not in range(200, 300):
            causes = {cause.get("field", "") for cause in (response.body or {}).get("details", {}).get("causes", [])}
            self.results.append(f"{method} returned {response.code} {' '.join(sorted(causes))}")

    def create(self, item: Json) -> None:
        text = json.dumps({"apiVersion": VERSIONS[item["kind"]], **item})
        self.send("POST", collection(item["kind"], self.case.name), self.with_uids(text))

    def with_uids(self, text: str) -> Json:
        uids = {f"{item['kind']}/{item['metadata']['name']}": item["metadata"]["uid"] for item in self.objects()}
        return json.loads(re.sub(r"\$uid\((.*?)\)", lambda match: str(uids.get(match[1], "missing")), text))

    def open(self) -> None:
        self.create({"kind": "Namespace", "metadata": {"name": self.case.name}})
        eventually(lambda: self.objects("ServiceAccount") and self.objects("ConfigMap"))

    def close(self) -> None:
        """Frees the node for other cases. Deleting the namespace would cost more than most cases do."""
        for kind in [
            "Deployment",
            "ReplicaSet",
            "ReplicationController",
            "StatefulSet",
            "DaemonSet",
            "Job",
            "Service",
            "Pod",
            "Node",
        ]:
            for item in self.objects(kind):
                options = {"gracePeriodSeconds": 1, "propagationPolicy": "Background"}
                self.send("DELETE", f"{collection(kind, self.case.name)}/{item['metadata']['name']}", options)

    def resolve(self, target: str) -> tuple[str, str]:
        """The name and path for KIND/NAME[/SUBRESOURCE]. The name * selects equivalent objects on both clusters."""
        kind, name, *subresource = target.split("/")
        if name == "*":
            candidates = [item for item in self.objects(kind) if "deletionTimestamp" not in item["metadata"]]
            candidates.sort(
                key=lambda item: (
                    item.get("status", {}).get("phase") != "Running",
                    "ownerReferences" not in item["metadata"],
                    facts.alias(item),
                    item["metadata"].get("labels", {}).get("app", ""),
                    item["metadata"].get("finalizers", []),
                    [status["restartCount"] for status in item.get("status", {}).get("containerStatuses", [])],
                )
            )
            name = candidates[0]["metadata"]["name"] if candidates else "missing"
        return name, "/".join([collection(kind, "" if kind in CLUSTER_SCOPED else self.case.name), name, *subresource])

    def perform(self, step: Json) -> None:
        self.results = []
        for item in step.get("create", []):
            self.create(item)
        name, path = self.resolve(step.get("target", "Pod/*"))
        if "patch" in step:
            self.send("PATCH", path, self.with_uids(json.dumps(step["patch"])), "strategic-merge-patch+json")
        if "delete" in step:
            self.send("DELETE", path, step["delete"])
        if "evict" in step:
            self.send("POST", f"{path}/eviction", {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})
        if "exec" in step:
            command = ["exec", "-n", self.case.name, name, "-c", step.get("container", "main"), "--", "sh", "-c", step["exec"]]
            result = self.mirror.cluster.kubectl(*command, check=False)
            self.results.append(f"exec printed {result.out.split()}" if result.code == 0 else "exec failed")
        # Objects grow older: this is an input of the case, not a wait for a result.
        time.sleep(step.get("age", 0))

    def observe(self) -> list[str]:
        objects = self.objects()
        lines = [*self.results, *facts.of_events(objects), *(line for item in objects for line in facts.of_object(item))]
        for what in self.case.observe:
            lines += self.logs() if what == "logs" else self.connections() if what == "connections" else self.files(what)
        return facts.normalize(lines, objects)

    def logs(self) -> Iterator[str]:
        for pod in self.objects("Pod"):
            for status in pod["status"].get("containerStatuses", []):
                if "terminated" in status["state"]:
                    text = self.client.get(
                        f"{collection('Pod', self.case.name)}/{pod['metadata']['name']}/log?container={status['name']}"
                    ).text
                    yield from (f"sees {line}" for line in self.without_allocatable(text).splitlines())

    def without_allocatable(self, text: str) -> str:
        allocatable = self.mirror.objects(self.mirror.cluster.node, "Node")[0]["status"]["allocatable"]
        for resource, scale in [("cpu", 1000), ("memory", 1), ("ephemeral-storage", 1)]:
            digits = allocatable[resource].rstrip("mKMGi")
            amount = round(int(digits) * UNITS[allocatable[resource][len(digits) :]] * scale)
            text = re.sub(rf"(?i)(limit_{resource[:3]}\w*(=| \d+ \S+ )){amount}\b", r"\1ALLOCATABLE", text)
        return text

    def files(self, path: str) -> Iterator[str]:
        for pod in self.objects("Pod"):
            if any(
                status["name"] == "main" and "running" in status["state"] for status in pod["status"].get("containerStatuses", [])
            ):
                yield f"Pod {facts.alias(pod)} reads {path}: {fetch(pod['status'].get('podIP', '127.0.0.1'), 8080, path)}"

    def connections(self) -> Iterator[str]:
        for service in self.objects("Service"):
            spec = service["spec"]
            for port in spec.get("ports", []) if spec.get("clusterIP", "None") != "None" else []:
                frontends = {
                    "cluster IP": (spec["clusterIP"], port["port"]),
                    "node port": (self.mirror.cluster.address, port.get("nodePort")),
                }
                for frontend, (address, number) in frontends.items():
                    answers: set[str] = set()
                    for _ in range(CONNECTIONS if number else 0):
                        answers.add(answer := fetch(address, number, "/tmp/name"))
                        if answer.endswith("Error"):
                            # ICMP errors are rate-limited, so a rejection can look like a timeout.
                            answers = {"nothing"}
                            break
                    if spec["sessionAffinity"] == "ClientIP" and answers - {"nothing"}:
                        answers = {f"{len(answers)} backends"}
                    yield from (f"{frontend} for port {port['port']} reaches {answer}" for answer in answers)
