"""One client takes the limits of docs/reference/limits.md to their maximum, against a master with 512 MiB.

No process may die, the client must be rejected clearly, and another tenant must be able to deploy and serve throughout.
"""

import json
import logging
import re
import resource
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import pytest
from harness import Cluster, StartCluster, eventually, memory_cap
from harness.bystander import API_PORT as API
from harness.bystander import Bystander, Tenant, bystander
from harness.flood import Load, Streams, flood
from harness.machine import enter_network

KUBELET, GATEWAY, DNS = 10250, 80, 53
MIB = 1 << 20
OBJECTS = "api.v1.Objects"
# The gRPC codes are INVALID_ARGUMENT, PERMISSION_DENIED, RESOURCE_EXHAUSTED, OUT_OF_RANGE and UNAUTHENTICATED.
REJECTED = {"400", "401", "403", "413", "422", "429", "431", "grpc 3", "grpc 7", "grpc 8", "grpc 11", "grpc 16", "closed"}
SERVED = {"200", "201", "grpc 0"}
TIMED_OUT = {"408", "504", "grpc 4", "reset"}


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, value: int | bytes) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def config_map(name: str, size: int, **metadata: Any) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, **metadata}, "data": {"k": "x" * size}}


class Greedy(Tenant):
    """Each cached property creates the objects that some loads need."""

    def create(self, manifest: dict[str, Any]) -> None:
        self.kubectl("create", "--validate=false", "-f", "-", stdin=json.dumps(manifest))

    def run_pod(self, name: str, script: str, phase: str, **container: Any) -> str:
        container |= {"name": "c", "image": "busybox:1", "command": ["sh", "-c", script]}
        metadata, spec = {"name": name, "labels": {"app": name}}, {"restartPolicy": "Never", "containers": [container]}
        self.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
        eventually(lambda: self.get("pod", name)["status"]["phase"] == phase)
        return name

    def path(self, rest: str) -> str:
        return f"/api/v1/namespaces/{self.name}/{rest}"

    @cached_property
    def large_objects(self) -> str:
        for number in range(8):
            self.create(config_map(f"large-{number}", 1_000_000, annotations={"a": "x" * 250_000}))
        return "configmaps"

    @cached_property
    def costly_pod(self) -> str:
        """A failed pod whose variables would have 2 GB."""
        self.create(config_map("settings", 1))
        sources = [{"prefix": f"P{number}_", "configMapRef": {"name": "settings"}} for number in range(2000)]
        self.run_pod("costly", "echo DB_NAME is required; exit 1", "Failed", env=[{"name": "DB_NAME"}], envFrom=sources)
        self.kubectl("replace", "--validate=false", "-f", "-", stdin=json.dumps(config_map("settings", 1_000_000)))
        return "costly"

    @cached_property
    def server(self) -> str:
        """A pod with a long log, which serves a large file."""
        script = "yes $(seq -s, 1000) | head -c 8000000 | tee /tmp/index.html; exec httpd -f -p 8088 -h /tmp"
        return self.run_pod("server", script, "Running")

    @cached_property
    def site(self) -> str:
        self.kubectl("create", "service", "clusterip", self.server, "--tcp=80:8088")
        to_server = {"pathType": "ImplementationSpecific", "backend": {"service": {"name": "server", "port": {"number": 80}}}}
        paths = [{"path": f"/p{number}/{'(.?)' * 400}", **to_server} for number in range(20)]
        metadata = {"name": "groups", "annotations": {"nginx.ingress.kubernetes.io/rewrite-target": "/$1"}}
        spec = {"rules": [{"host": "groups.test", "http": {"paths": paths}}]}
        self.create({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec})
        self.kubectl("create", "ingress", "site", "--rule=greedy.test/*=server:80")
        eventually(lambda: self.client.run("curl", "-sfI", "-H", "Host: greedy.test", self.cluster.address))
        return "greedy.test"

    @cached_property
    def guarded_sites(self) -> dict[str, str]:
        """The host of each load: the costliest password hash, an authentication server with a large response, and limits."""
        self.kubectl("create", "secret", "generic", "users", f"--from-literal=auth=user:$2y$12${'.' * 53}")
        settings = {
            "passwords": ["auth-type=basic", "auth-secret=users"],
            "subrequests": [f"auth-url=http://{self.site}/", f"auth-signin=http://{self.site}/?{'$http_x_padding' * 8}"],
            "limits": ["limit-rpm=1", "limit-connections=1", f"upstream-hash-by={'$http_x_padding' * 8}"],
        }
        for name, annotations in settings.items():
            flags = [f"--annotation=nginx.ingress.kubernetes.io/{annotation}" for annotation in annotations]
            self.kubectl("create", "ingress", name, f"--rule={name}.test/*=server:80", *flags)
        eventually(lambda: self.client.run("curl", "-sfI", "-H", "Host: limits.test", self.cluster.address))
        return {name: f"{name}.test" for name in settings}


@dataclass(frozen=True)
class Caller:
    tenant: Greedy
    credentials: dict[str, str]

    @property
    def message_limit(self) -> int:
        return 3 * MIB if self.credentials else 64 << 10

    def read(self, count: int, path: str) -> Streams:
        return Streams(count, "GET", path, self.credentials | {"x-padding": "x" * 12_000})

    def write(self, count: int, method: str, path: str, kind: str, body: bytes, is_complete: bool = True) -> Streams:
        return Streams(count, method, path, self.credentials | {"content-type": f"application/{kind}"}, body, is_complete)

    def call(self, count: int, method: str, message: bytes, is_complete: bool = True) -> Streams:
        return self.write(count, "POST", f"/forestay.{method}", "grpc", len(message).to_bytes(5) + message, is_complete)

    def unfinished_calls(self, method: str, port: int = API) -> Load:
        return Load(port, 12, self.call(60 * MIB // self.message_limit, method, bytes(self.message_limit), is_complete=False))

    def http1(self, request: str, rest: str = "\r\n", host: str = "localhost") -> bytes:
        headers = "".join(f"{name}: {value}\r\n" for name, value in {"host": host, **self.credentials}.items())
        return f"{request} HTTP/1.1\r\n{headers}{rest}".encode()

    def unfinished_headers(self, port: int, tls: bool = True) -> Load:
        return Load(port, 1500, self.http1("GET /", "x-padding: " + "x" * 400_000), tls)

    def target(self, plural: str) -> bytes:
        return field(1, field(2, plural.encode()) + field(3, self.tenant.name.encode()))


def rest(caller: Caller) -> Iterator[tuple[str, Load]]:
    maps, pods = caller.tenant.path(caller.tenant.large_objects), caller.tenant.path("pods")
    values = b'{"z":[' + b'{"a":0},' * 380_000 + b"0]}"
    yield "patches", Load(API, 4, caller.write(4, "PATCH", f"{maps}/large-0", "merge-patch+json", values))
    yield "unread lists", Load(API, 4, caller.read(100, maps))
    yield "unread objects", Load(API, 4, caller.read(250, f"{maps}/large-0"))
    yield "unread watches", Load(API, 4, caller.read(100, f"{maps}?watch=1"))
    yield "idle watches", Load(API, 20, caller.read(1000, caller.tenant.path("secrets?watch=1")))
    yield "unread schemas", Load(API, 2, caller.read(200, "/openapi/v2"))
    yield "unread HTTP/1 lists", Load(API, 200, caller.http1(f"GET {maps}"))
    yield "unfinished headers", caller.unfinished_headers(API)
    yield "unfinished bodies", Load(API, 10, caller.write(25, "POST", maps, "json", b" " * 3 * MIB, is_complete=False))
    containers = b'{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p"},"spec":{"containers":[' + b"{}," * 40_000 + b"{}]}}"
    yield "dense JSON", Load(API, 4, caller.write(4, "POST", pods, "json", containers))
    yield "dense YAML", Load(API, 4, caller.write(2, "POST", maps, "yaml", b"[[" + b"a," * 700_000 + b"a]]"))
    pod = field(1, field(1, b"v1") + field(2, b"Pod")) + field(2, field(1, field(1, b"p")) + field(2, field(2, b"") * 40_000))
    yield "dense protobuf", Load(API, 4, caller.write(4, "POST", pods, "vnd.kubernetes.protobuf", b"k8s\0" + pod))


def grpc(caller: Caller) -> Iterator[tuple[str, Load]]:
    yield "unfinished calls", caller.unfinished_calls(f"{OBJECTS}/Create")
    maps = caller.target(caller.tenant.large_objects)
    yield "stalled watches", Load(API, 1, caller.call(100, f"{OBJECTS}/Watch", field(1, maps) * 100))
    yield "unread lists", Load(API, 4, caller.call(100, f"{OBJECTS}/List", maps))
    revision = int(caller.tenant.get("configmap", "large-6")["metadata"]["resourceVersion"])
    sets = field(1, maps + field(3, revision) + field(4, 1)) * 4096
    yield "overlapping sets", Load(API, 1, caller.call(4, f"{OBJECTS}/Watch", sets))
    yield "dense messages", Load(API, 4, caller.call(4, f"{OBJECTS}/Watch", field(1, b"") * (caller.message_limit // 2)))
    yield "unfinished transactions", caller.unfinished_calls("api.v1.Transactions/Commit")
    routes = field(2, caller.tenant.name.encode())
    yield "traffic", Load(API, 4, caller.call(100, "node.v1.Traffic/ListTraffic", routes))
    check = routes + field(3, b"site") + field(6, 1)
    yield f"checks of {caller.tenant.site}", Load(API, 4, caller.call(100, "node.v1.Traffic/ListTraffic", check))


def console(caller: Caller) -> Iterator[tuple[str, Load]]:
    namespace = f"namespace={caller.tenant.name}"
    yield "explanations", Load(API, 2, caller.read(10, f"/ui/api/why?{namespace}&resource=pods&name={caller.tenant.costly_pod}"))
    yield "unfinished plans", Load(API, 10, caller.write(35, "POST", "/ui/api/plan", "json", b" " * 2 * MIB, is_complete=False))
    history = f"/ui/api/history?{namespace}&resource={caller.tenant.large_objects}&name=large-0"
    yield "unread history", Load(API, 2, caller.read(100, history))
    yield "release checks", Load(API, 2, caller.read(10, f"/ui/api/why?{namespace}&release=shop"))
    yield "recoverable files", Load(API, 2, caller.read(100, f"/ui/api/recoverable?{namespace}"))
    traffic = f"/ui/api/traffic?{namespace}&name=site&sinceSeconds=604800"
    yield f"traffic of {caller.tenant.site}", Load(API, 4, caller.read(100, traffic))
    yield "unread files", Load(API, 20, caller.read(1000, "/ui/"))


def join(caller: Caller) -> Iterator[tuple[str, Load]]:
    yield "unfinished joins", caller.unfinished_calls("cluster.v1.Cluster/JoinNode")
    guesser = Caller(caller.tenant, {"authorization": "Bearer abcdef.0123456789abcdef"})
    yield "wrong tokens", Load(API, 4, guesser.call(1000, "cluster.v1.Cluster/JoinMaster", b""))


def kubelet(caller: Caller) -> Iterator[tuple[str, Load]]:
    yield "unread logs", Load(API, 4, caller.read(250, caller.tenant.path(f"pods/{caller.tenant.server}/log?follow=true")))
    yield "unfinished calls", caller.unfinished_calls("node.v1.Node/Logs", KUBELET)
    yield "unfinished headers", caller.unfinished_headers(KUBELET)
    yield "unread metrics", Load(KUBELET, 4, caller.read(4096, "/metrics"))
    yield "unfinished health checks", caller.unfinished_headers(10256, tls=False)


def gateway(caller: Caller) -> Iterator[tuple[str, Load]]:
    site = caller.tenant.site
    requests = b"".join(caller.http1(f"HEAD /p{number}/{'a' * 2000}", host="groups.test") for number in range(20))
    yield "capture groups", Load(GATEWAY, 2, requests, tls=False)
    yield "unread downloads", Load(GATEWAY, 500, caller.http1("GET /", host=site), tls=False)
    yield "unfinished headers", Load(GATEWAY, 8000, caller.http1("GET /", "x-padding: " + "x" * 30_000, site), tls=False)
    wrong_login = f"authorization: Basic dXNlcjp4\r\nx-padding: {'x' * 4000}\r\n\r\n"
    for name, host in caller.tenant.guarded_sites.items():
        yield name, Load(GATEWAY, 500, caller.http1("HEAD /", wrong_login, host), tls=False)


def handshakes(_: Caller) -> Iterator[tuple[str, Load]]:
    hello = b"\x01" + (65_000).to_bytes(3) + bytes(59_996)
    records = b"".join(b"\x16\x03\x01" + (15_000).to_bytes(2) + hello[at : at + 15_000] for at in range(0, 60_000, 15_000))
    for port in (10249, 10257, 10259, KUBELET, API):
        yield f"unfinished handshakes on port {port}", Load(port, 1100, records, tls=False)


def dns(_: Caller) -> Iterator[tuple[str, Load]]:
    yield "unfinished queries", Load(DNS, 2000, b"\xff\xff" + bytes(65_000), tls=False)


EntryPoint = Callable[[Caller], Iterator[tuple[str, Load]]]
WITH_CREDENTIALS: list[EntryPoint] = [rest, grpc, console, join, kubelet]
ENTRY_POINTS: list[EntryPoint] = [*WITH_CREDENTIALS, gateway, dns]


class Scene:
    def __init__(self, cluster: Cluster, innocent: Bystander, tenant: Greedy) -> None:
        self.cluster, self.innocent, self.tenant = cluster, innocent, tenant
        self.callers = {"anonymous": Caller(tenant, {}), "tenant": Caller(tenant, {"authorization": f"Bearer {tenant.token}"})}
        self.proxy = self.proxy_pid()

    def proxy_pid(self) -> str:
        return self.cluster.run("pgrep", "--full", "[g]ateway-proxy").out

    def withstand(self, loads: dict[str, Load], patience: float = 120) -> None:
        """Applies the loads together, and has the bystander roll out while they are held."""
        pod = self.tenant.server and eventually(lambda: self.cluster.run("pgrep", "-of", "^httpd -f -p 8088").out).strip()
        pod_network = self.cluster.init / f"root/proc/{pod}/ns/net"
        with ExitStack() as stack:
            stack.callback(self.check_processes, ", ".join(loads))
            floods = {
                name: stack.enter_context(
                    flood(lambda: enter_network(pod_network), "10.96.0.10", load)
                    if load.port == DNS
                    else flood(self.tenant.client.network, self.cluster.address, load)
                )
                for name, load in loads.items()
            }
            stack.callback(lambda: logging.warning("%s", {name: dict(one.outcomes) for name, one in floods.items()}))
            eventually(lambda: all(one.is_at_peak() or REJECTED & set(one.outcomes) for one in floods.values()))
            logging.warning("the rollout took %.1f s", self.innocent.roll_out())
            eventually(lambda: all(one.is_at_peak() for one in floods.values()), 180)
            eventually(lambda: all(set(one.outcomes) - TIMED_OUT for one in floods.values()), patience)
        for name, one in floods.items():
            of_gateway = {"404", "500", "502", "503"} if one.load.port == GATEWAY else set()
            assert set(one.outcomes) <= REJECTED | SERVED | TIMED_OUT | of_gateway, f"{name}: {one.outcomes}"
        # The client's share is released when it leaves.
        eventually(lambda: self.tenant.kubectl("get", "serviceaccounts"))

    def check_processes(self, cause: str) -> None:
        assert self.cluster.is_running() and memory_cap.oom_kills(self.cluster) == 0, f"a process died of: {cause}"
        assert self.proxy_pid() == self.proxy, f"the gateway's proxy died of: {cause}"
        status = (self.cluster.init / f"root/proc/{self.cluster.pid}/status").read_text()
        logging.warning("the master's memory: %s", re.findall(r"(VmHWM|RssAnon):\s+(\d+ kB)", status))


@pytest.fixture
def scene(start_cluster: StartCluster) -> Iterator[Scene]:
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    cluster = start_cluster()
    memory_cap.create(cluster, 512)
    cluster.restart()
    with bystander(cluster) as innocent, cluster.namespace() as namespace, cluster.client() as client:
        yield Scene(cluster, innocent, Greedy(namespace, client))


def test_cluster_withstands_a_load_on_every_entry_point_at_once(scene: Scene) -> None:
    callers = {entry: scene.callers["anonymous" if entry in (join, gateway, dns) else "tenant"] for entry in ENTRY_POINTS}
    scene.withstand(dict(next(entry(caller)) for entry, caller in callers.items()))


@pytest.mark.long
@pytest.mark.parametrize(
    ("entry", "caller"),
    [(entry, "anonymous") for entry in [*ENTRY_POINTS, handshakes]] + [(entry, "tenant") for entry in WITH_CREDENTIALS],
)
def test_entry_point_withstands_each_load_and_all_together(scene: Scene, entry: EntryPoint, caller: str) -> None:
    loads = dict(entry(scene.callers[caller]))
    for name, load in loads.items():
        # Shorter than the deadline for headers, so that a connection that timed out does not count as rejected.
        scene.withstand({name: load}, patience=20)
    scene.withstand(loads)
