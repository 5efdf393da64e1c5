"""Notifications to a webhook. The receivers run on the loopback interface of the cluster's machine."""

import json
import os
import shutil
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from harness import Cluster, StartCluster, eventually

FAKE = ("--runtime=fake", "--proxy-mode=recording")
UNSCHEDULABLE = """
apiVersion: v1
kind: Pod
metadata: {name: web}
spec: {nodeSelector: {disk: ssd}, containers: [{name: web, image: web}]}
"""


class Receiver(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/hunter2"
        self.status = 200
        self.responsive = threading.Event()
        self.responsive.set()
        self.bodies: list[str] = []
        self.heartbeats = 0

    def causes(self, state: str, text: str) -> list[str]:
        entries = [entry for body in self.bodies for entry in json.loads(body)[state]]
        return [found["cause"] for found in entries if text in found["object"] + found["cause"]]

    def wait_for_checks(self, count: int) -> None:
        wanted = self.heartbeats + count
        eventually(lambda: self.heartbeats >= wanted, timeout=300)


class Handler(BaseHTTPRequestHandler):
    server: Receiver

    def do_GET(self) -> None:
        self.server.heartbeats += 1
        self.respond(200)

    def do_POST(self) -> None:
        body, status = self.rfile.read(int(self.headers["Content-Length"])).decode(), self.server.status
        self.server.responsive.wait()
        if status == 200:
            self.server.bodies.append(body)
        self.respond(status)

    def respond(self, status: int) -> None:
        with suppress(ConnectionError):
            self.send_response_only(status)
            self.end_headers()


@contextmanager
def receiving(cluster: Cluster, *flags: str) -> Iterator[Receiver]:
    with cluster.network():
        receiver = Receiver()
    threading.Thread(target=receiver.serve_forever, daemon=True).start()
    with receiver:
        try:
            cluster.stay("notify", "set", "-", "--interval=1s", f"--heartbeat-url={receiver.url}", *flags, stdin=receiver.url)
            yield receiver
        finally:
            receiver.responsive.set()
            receiver.shutdown()


def status(cluster: Cluster) -> str:
    return cluster.stay("notify", "status", check=False).text


def test_problem_is_reported_once_and_resolved_once(start_cluster: StartCluster) -> None:
    cluster = start_cluster(*FAKE)
    eventually(lambda: cluster.stay("wait", "--for=condition=Ready", "nodes", "--all"))
    assert "not configured" in cluster.stay("notify", "test", check=False).err
    assert "http or https" in cluster.stay("notify", "set", "hook.example", check=False).err
    cluster.apply(UNSCHEDULABLE)
    with receiving(cluster) as receiver:
        receiver.status = 503
        failure = cluster.stay("notify", "test", check=False).err
        assert "503" in failure
        receiver.status = 200
        cluster.stay("notify", "test")
        assert any("test message" in body for body in receiver.bodies)
        eventually(lambda: all(text in status(cluster) for text in ("pod/web", "no backup")))

        cluster.stop(kill=True)
        cluster.start()
        receiver.wait_for_checks(4)
        cluster.stay("delete", "pod", "web")
        eventually(lambda: receiver.causes("resolved", "pod/web"))
        receiver.wait_for_checks(2)
        [cause] = receiver.causes("problems", "pod/web")
        assert "disk" in cause
        assert len(receiver.causes("resolved", "pod/web")) == len(receiver.causes("problems", "no backup")) == 1
        assert "hunter2" not in failure + status(cluster) + cluster.log.read_text()
        cluster.stay("notify", "disable")
        assert "disabled" in status(cluster)


def test_namespace_that_exceeds_the_memory_limit_affects_no_other(start_cluster: StartCluster) -> None:
    cluster = start_cluster(*FAKE)
    cluster.stop()
    # The master believes that it has 512 MiB, and its binary is deleted as by a package upgrade.
    meminfo = cluster.directory / "meminfo"
    meminfo.write_text("MemTotal: 524288 kB\nMemFree: 524288 kB\nMemAvailable: 524288 kB\n")
    cluster.run("mount", "--bind", meminfo, "/proc/meminfo")
    binary = Path(shutil.copy(cluster.binaries / "forestay", cluster.directory))
    cluster.env["PATH"] = f"{binary.parent}:{os.environ['PATH']}"
    cluster.start()
    binary.unlink()
    assert "deleted" in cluster.run("readlink", f"/proc/{cluster.pid}/exe").out

    cluster.apply(UNSCHEDULABLE)
    cluster.stay("create", "namespace", "big")
    eventually(lambda: cluster.stay("get", "serviceaccount/default", "-n", "big"))
    spec = {"schedulingGates": [{"name": "never"}], "containers": [{"name": "c", "image": "c", "args": ["x" * 1_000_000]}]}
    pod = json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"generateName": "p"}, "spec": spec})
    for _ in range(24):
        cluster.kubectl("create", "--raw", "/api/v1/namespaces/big/pods", "-f", "-", stdin=pod)
    assert "42 MiB" in cluster.stay("get", "--raw", "/ui/api/why?namespace=big", check=False).err
    assert cluster.stay("get", "--raw", "/ui/api/why?namespace=kube-public").json()["problems"] == []
    with receiving(cluster) as receiver:
        expected = ("pod/web", "no backup", "namespace/big")
        eventually(lambda: all(receiver.causes("problems", text) for text in expected), timeout=300)
        assert "disk" in receiver.causes("problems", "pod/web")[0]
        assert "memory limit" in receiver.causes("problems", "namespace/big")[0]


@pytest.mark.long
def test_log_text_is_sent_only_on_request(start_cluster: StartCluster) -> None:
    cluster = start_cluster()
    cluster.stay("create", "secret", "generic", "db", "--from-literal=PASSWORD=marker-value")

    def fail(name: str) -> None:
        command = ["sh", "-c", 'echo "error: invalid DSN app:$PASSWORD@tcp(db:3306)/shop"; exit 1']
        container = {"name": "c", "image": "busybox:1", "command": command, "envFrom": [{"secretRef": {"name": "db"}}]}
        spec = {"restartPolicy": "Never", "containers": [container]}
        cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
        eventually(lambda: cluster.get("pod", name)["status"]["phase"] == "Failed")

    fail("first")
    with receiving(cluster, "--include-logs") as receiver:
        assert "marker-value" in eventually(lambda: receiver.causes("problems", "pod/first"))[0]
        eventually(lambda: "pod/first" in status(cluster))
    cluster.stay("delete", "pod", "first")
    with receiving(cluster) as receiver:
        fail("second")
        assert "exited with code 1" in eventually(lambda: receiver.causes("problems", "pod/second"))[0]
        eventually(lambda: receiver.causes("resolved", "pod/first"))
        assert "marker-value" not in "".join(receiver.bodies)


@pytest.mark.long
def test_news_waits_for_a_receiver_that_hangs(start_cluster: StartCluster) -> None:
    cluster = start_cluster(*FAKE)
    with receiving(cluster) as receiver:
        receiver.status = 503
        receiver.responsive.clear()
        cluster.apply(UNSCHEDULABLE)
        eventually(lambda: "timeout" in status(cluster))
        cluster.stay("run", "other", "--image=web")
        cluster.wait_ready("pod/other")
        receiver.status = 200
        receiver.responsive.set()
        eventually(lambda: "pod/web" in cluster.stay("notify", "status").out)
        assert len(receiver.causes("problems", "pod/web")) == 1


@pytest.mark.long
def test_new_leader_reports_the_old_one_and_repeats_nothing(start_cluster: StartCluster) -> None:
    cluster = start_cluster(*FAKE, "--masters=3", "--store-election-timeout=3s")
    eventually(lambda: cluster.stay("status").out.count("votes") == 2)
    cluster.apply(UNSCHEDULABLE)
    with receiving(cluster) as receiver:
        eventually(lambda: "pod/web" in status(cluster))
        masters = cluster.stay("status", "-ojson").json()["masters"]
        [leader] = [master["name"] for master in masters if master["part"] == "leads"]
        pid = cluster.run("pgrep", "-P", str(cluster.pid), "-f", f" master .*--node-name={leader} ").out.strip()
        cluster.run("kill", "-KILL", pid)
        down = f"master {leader} is not responding"
        eventually(lambda: receiver.causes("problems", down), timeout=300)
        cluster.run("kill", "-HUP", str(cluster.pid))
        eventually(lambda: receiver.causes("resolved", down), timeout=300)
        assert len(receiver.causes("problems", down)) == len(receiver.causes("problems", "pod/web")) == 1
        assert not receiver.causes("resolved", "pod/web")
