"""LoadBalancer Services on node addresses, and the life cycle of gateway proxies."""

import http.client
import shlex
import shutil
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest
from harness import Cluster, Namespace, StartCluster, consistently, eventually
from harness.machine import Client
from harness.tools import Tools

ENABLED = ("--runtime=fake", "--gateway=true", "--node-load-balancer=true")
# A redirect needs no backend, so these clusters need no containers.
ROUTE = """
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web}
spec:
  parentRefs: [{namespace: kube-system, name: forestay}]
  hostnames: [web.test]
  rules:
    - filters: [{type: RequestRedirect, requestRedirect: {hostname: elsewhere.test, statusCode: 302}}]
"""


def status(source: Client | Cluster, address: str, port: int = 80) -> int:
    with source.network(), closing(http.client.HTTPConnection(address, port, timeout=30)) as connection:
        connection.request("GET", "/", headers={"Host": "web.test"})
        return connection.getresponse().status


@contextmanager
def traffic(source: Client, address: str) -> Iterator[None]:
    """Fails if any request fails during the block."""
    done = threading.Event()

    def send() -> None:
        while not done.wait(0.01):
            assert status(source, address) in (301, 302)

    with ThreadPoolExecutor(1) as pool:
        sending = pool.submit(send)
        try:
            yield
        finally:
            done.set()
        sending.result()


def proxies(cluster: Cluster) -> list[str]:
    return cluster.run("pgrep", "--full", "^forestay gateway-proxy", check=False).out.split()


def addresses(tools: Tools, name: str) -> list[str]:
    return [entry["ip"] for entry in tools.get(f"service/{name}")["status"]["loadBalancer"].get("ingress", [])]


def host_accepts(server: socket.socket, source: Client, address: str) -> bool:
    server.settimeout(30)
    with source.network(), socket.create_connection((address, server.getsockname()[1]), 30), server.accept()[0] as accepted:
        return bool(accepted.getpeername()[0] == source.address)


def test_load_balancer_gets_only_free_ports_of_the_node(cluster: Cluster, ns: Namespace) -> None:
    def expose(name: str, port: int) -> None:
        ns.stay("expose", "deployment/web", "--type=LoadBalancer", f"--name={name}", f"--port={port}", "--target-port=80")

    def wait_refused(name: str, holder: str) -> None:
        eventually(lambda: any(e["involvedObject"]["name"] == name and holder in e["message"] for e in ns.items("events")))
        assert addresses(ns, name) == []

    ns.stay("create", "deployment", "web", "--image=nginx:1")
    expose("web", 18064)
    with cluster.client() as client:
        eventually(lambda: status(client, cluster.address, 18064) == 200)
        assert addresses(ns, "web") == [cluster.address]
        for name, port, holder in [("ssh", 22, "SSH"), ("api", 6443, "apiserver"), ("second", 18064, f"{ns.name}/web")]:
            expose(name, port)
            wait_refused(name, holder)
        with socket.create_server(("", 18064)) as server:
            wait_refused("web", "port 18064/TCP is used by the process")
            eventually(lambda: host_accepts(server, client, cluster.address))


def test_proxy_serves_through_restart_upgrade_and_crash(start_cluster: StartCluster) -> None:
    cluster = start_cluster(*ENABLED)
    assert proxies(cluster) == []
    eventually(lambda: cluster.apply(ROUTE))
    with cluster.client() as client:
        eventually(lambda: status(client, cluster.address) == 302)
        assert status(cluster, "127.0.0.1") == 302
        [first] = proxies(cluster)
        process = cluster.run("cat", f"/proc/{first}/status").out
        assert "Uid:\t0" not in process
        assert "CapPrm:\t0000000000000000" in process
        assert "NoNewPrivs:\t1" in process
        limit = "cd /sys/fs/cgroup; cat memory/forestay-gateway-*/memory.limit_in_bytes || cat forestay-gateway-*/memory.max"
        assert int(cluster.run("sh", "-c", limit).out) == 256 << 20
        [log] = cluster.data_dir.glob("gateways/*/access.log")
        eventually(lambda: client.address in log.read_text())
        metrics = f"/api/v1/nodes/{cluster.node}/proxy/metrics/gateways"
        eventually(lambda: 'gateway="kube-system/forestay"' in cluster.kubectl("get", "--raw", metrics).out)

        with traffic(client, cluster.address):
            cluster.stop(kill=True)
            with cluster.network(), socket.create_server(("", 443)) as server:
                assert host_accepts(server, client, cluster.address)
            cluster.start()
            eventually(lambda: cluster.apply(ROUTE.replace("302", "301")))
            eventually(lambda: status(client, cluster.address) == 301)
            assert proxies(cluster) == [first]

            upgraded = cluster.directory / "upgraded"
            upgraded.mkdir()
            shutil.copy(cluster.binaries / "forestay", upgraded)
            cluster.binaries = upgraded
            cluster.restart()
            eventually(lambda: first not in proxies(cluster))

        [second] = proxies(cluster)
        cluster.run("kill", "-KILL", second)
        eventually(lambda: second not in proxies(cluster))
        assert status(client, cluster.address) == 301
        events = ("get", "events", "--namespace=kube-system", "--field-selector=reason=ProxyFailed")
        eventually(lambda: f"Restarting the proxy on node {cluster.node}" in cluster.kubectl(*events).out)

    cluster.stop()
    cluster.forestay("reset", "--data-dir", cluster.data_dir, "--runtime=fake")
    assert proxies(cluster) == []
    assert "forestay" not in cluster.run("nft", "list", "tables").out
    assert cluster.run("find", "/sys/fs/cgroup", "-name", "forestay-gateway-*").out == ""


@pytest.mark.long
@pytest.mark.parametrize("mode", ["nftables", "iptables"])
def test_settings_enable_move_and_disable_the_gateway(start_cluster: StartCluster, mode: str) -> None:
    cluster = start_cluster(f"--proxy-mode={mode}", "--gateway=false")

    def change(setting: str) -> None:
        eventually(lambda: cluster.forestay("settings", "set", setting, "--data-dir", cluster.data_dir))

    # The rules of a host firewall such as ufw.
    for rule in ["-A INPUT -i lo -j ACCEPT", "-A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT", "-P INPUT DROP"]:
        cluster.run("iptables", *rule.split())
    assert cluster.items("crds") == []
    change("gateway=true")
    eventually(lambda: cluster.apply(ROUTE))
    with cluster.client() as client:
        eventually(lambda: status(client, cluster.address) == 302)
        [first] = proxies(cluster)
        with traffic(client, cluster.address):
            change("gateway-memory-limit=128Mi")
            eventually(lambda: first not in proxies(cluster))
        # An open connection keeps a terminated proxy alive, but it accepts no new ones.
        with client.network(), socket.create_connection((cluster.address, 80)) as unfinished:
            unfinished.sendall(b"GET / HTTP/1.1\r\n")
            cluster.run("kill", *proxies(cluster))
            assert status(client, cluster.address) == 302
        change("load-balancer-addresses=192.0.2.240")
        eventually(lambda: status(client, "192.0.2.240") == 302)
        assert status(client, cluster.address) == 302
    change("gateway=false")
    eventually(lambda: not proxies(cluster))


def test_virtual_address_serves_the_gateway_and_old_addresses_remain(start_cluster: StartCluster) -> None:
    cluster = start_cluster(*ENABLED, "--virtual-address=192.0.2.230")
    eventually(lambda: cluster.apply(ROUTE))
    with cluster.client() as client:
        eventually(lambda: status(client, "192.0.2.230") == status(client, cluster.address) == 302)
        # The node is running and serves the gateway.
        eventually(lambda: cluster.run("curl", "-sf", "127.0.0.1:10256/forestay/fitness").out.startswith("0101"))
        changes = ["virtual-address=192.0.2.231", "load-balancer-addresses=192.0.2.240"]
        cluster.forestay("settings", "set", *changes, "--data-dir", cluster.data_dir)
        eventually(lambda: status(client, "192.0.2.231") == status(client, "192.0.2.240") == 302)
        assert status(client, "192.0.2.230") == status(client, cluster.address) == 302

        cluster.stop()
        client.run("ip", "neigh", "flush", "all")
        assert status(client, "192.0.2.231") == 302
        cluster.start()
        eventually(lambda: "192.0.2.231" not in cluster.run("ip", "address").out)
        client.run("ip", "neigh", "flush", "all")
        eventually(lambda: status(client, "192.0.2.231") == 302)


class Process:
    """A Forestay command on a host of the cluster's link. It ends with the cluster's machine."""

    def __init__(self, host: Client | Cluster, data_dir: Path, *args: str) -> None:
        self.host = host
        self.data_dir = data_dir
        flags = [f"--data-dir={data_dir}", f"--node-name={data_dir.name}", f"--advertise-address={host.address}"]
        detach = 'setsid forestay "$@" >>"$0.log" 2>&1 </dev/null & echo $!'
        self.pid = host.run("sh", "-c", detach, data_dir, *args, *flags).out.strip()

    def kill(self) -> None:
        self.host.run("kill", "-KILL", self.pid)

    def join_flags(self, kind: str) -> list[str]:
        create = ["forestay", "token", "create", f"--for={kind}", "--print-join-command", f"--data-dir={self.data_dir}"]
        words = shlex.split(eventually(lambda: self.host.run(*create, f"--advertise-address={self.host.address}")).out)
        return [f"{flag}={words[words.index(flag) + 1]}" for flag in ("--join", "--token")]


@pytest.fixture
def machine(start_cluster: StartCluster) -> Iterator[Cluster]:
    """A machine on which Forestay is not running."""
    cluster = start_cluster("--runtime=fake", "--proxy-mode=recording")
    cluster.stop()
    yield cluster
    for log in cluster.directory.glob("*.log"):
        print(log.name, *log.read_text().splitlines()[-15:], sep="\n")


@pytest.mark.long
def test_gateway_node_follows_any_of_three_masters(machine: Cluster) -> None:
    with ExitStack() as stack:
        client, *hosts = (stack.enter_context(machine.client()) for _ in range(5))
        masters = [Process(hosts[0], machine.directory / "m1", "master", "--init", "--store-election-timeout=2s")]
        masters.append(Process(hosts[1], machine.directory / "m2", "master", *masters[0].join_flags("master")))
        masters.append(Process(machine, machine.directory / "m3", "master", *masters[1].join_flags("master")))
        machine.kubeconfig = masters[2].data_dir / "admin.kubeconfig"
        eventually(machine.kubeconfig.exists, 300)
        flags = ["node", "--runtime=fake", *masters[0].join_flags("node")]
        edge, worker = (
            Process(hosts[2], machine.directory / "edge", *flags),
            Process(hosts[3], machine.directory / "worker", *flags),
        )
        eventually(lambda: machine.stay("label", "node/edge", "node-restriction.kubernetes.io/gateway=true"))
        eventually(lambda: machine.apply(ROUTE))
        eventually(lambda: status(client, edge.host.address) == 302)

        system = Namespace(machine, "kube-system")
        [service] = system.items("services", "-l", "forestay.dev/gateway-uid")
        eventually(lambda: status(worker.host, service["spec"]["clusterIP"]) == 302)
        assert addresses(system, service["metadata"]["name"]) == [edge.host.address]
        assert not (worker.data_dir / "gateways").exists()

        with traffic(client, edge.host.address):
            masters[0].kill()
            eventually(lambda: machine.apply(ROUTE.replace("302", "301")))
            eventually(lambda: status(client, edge.host.address) == 301)

        eventually(lambda: machine.stay("label", "--overwrite", "node/edge", "node-restriction.kubernetes.io/gateway=false"))
        eventually(lambda: status(client, worker.host.address) == 301)
        eventually(lambda: not list(edge.data_dir.glob("gateways/*")))

        masters[1].kill()
        masters[2].kill()
        [proxy] = proxies(machine)
        machine.run("kill", "-KILL", proxy)
        eventually(lambda: proxy not in proxies(machine))
        assert status(client, worker.host.address) == 301
        worker.kill()
        Process(worker.host, worker.data_dir, *flags)
        consistently(lambda: status(client, worker.host.address) == 301, 10)


@pytest.mark.long
def test_separate_roles_serve_a_gateway_in_both_ip_families(machine: Cluster) -> None:
    data_dir = machine.directory / "roles"
    flags = [*ENABLED, "--service-cidr=10.96.0.0/16,fd00:96::/112", "--pod-cidr=10.244.0.0/16,fd00:244::/56"]
    machine.run("ip", "address", "add", "2001:db8::1/64", "dev", "eth0", "nodad")
    machine.forestay("init", f"--data-dir={data_dir}", "--node-name=roles", *flags)
    machine.kubeconfig = data_dir / "admin.kubeconfig"
    for role in ["raft-store", "apiserver", "controllers", "kubelet", "proxy"]:
        Process(machine, data_dir, role, "--store=https://127.0.0.1:2379", *flags)
    eventually(lambda: machine.apply(ROUTE))
    with machine.client() as client:
        client.run("ip", "address", "add", "2001:db8::2/64", "dev", "eth0", "nodad")
        eventually(lambda: status(client, machine.address) == status(client, "2001:db8::1") == 302)
