"""The PostgreSQL of the high availability guide, and clients outside the cluster that record its commits."""

import json
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import yaml
from guest_cluster import GuestCluster
from harness import eventually
from harness.process import Host
from machines import HERE

MANIFEST = HERE / "../../deploy/examples/postgres.yaml"
# A connection ends when the machine is silent, but waits for a commit on a frozen volume.
CONNECTION = (
    "user=postgres password=secret sslmode=disable gssencmode=disable connect_timeout=4"
    " keepalives_idle=1 keepalives_interval=1 tcp_user_timeout=5000"
)
PSQL = ("psql", "--no-psqlrc", "--quiet", "--tuples-only", "--no-align", "--set=ON_ERROR_STOP=1")
INSERT = "INSERT INTO ledger VALUES (gen_random_uuid()) RETURNING id;\n"
COMPARE_COPIES = """
    set -- $(drbdsetup show all | awk '$1 == "address" { print $2 ":" $3 }' | tr -d ';')
    drbdsetup net-options $2 $1 --verify-alg=crc32c
    dmesg --clear
    drbdsetup verify $(ls /sys/block | sed -n 's/^drbd//p')"""
COMMIT_INTERVAL = 0.2
TIMEOUT = 420


@dataclass(frozen=True)
class Commit:
    key: str
    sent: float
    acknowledged: float


class Database:
    def __init__(self, cluster: GuestCluster, namespace: str = "default", port: int = 30432) -> None:
        self.cluster, self.namespace, self.port = cluster, namespace, port
        self.commits: list[Commit] = []

    def start(self, storage_class: str = "replicated", size: str = "128Mi", **claim_fields: str) -> None:
        workload, service = yaml.safe_load_all(MANIFEST.read_text())
        container = workload["spec"]["template"]["spec"]["containers"][0]
        # SCRAM takes seconds under emulation.
        container["env"].append({"name": "POSTGRES_HOST_AUTH_METHOD", "value": "trust"})
        container["image"] = "postgres:1"
        claim = workload["spec"]["volumeClaimTemplates"][0]["spec"]
        claim |= {"storageClassName": storage_class, "resources": {"requests": {"storage": size}}, **claim_fields}
        service["spec"] |= {"type": "NodePort", "ports": [{"port": 5432, "nodePort": self.port}]}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": {"password": "secret"}}
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}}
        self.cluster.apply(yaml.safe_dump_all([namespace, secret, workload, service]), self.namespace)
        self.query("CREATE TABLE IF NOT EXISTS ledger (id uuid PRIMARY KEY)")
        # The test image does not sync a new database.
        self.cluster.guests[self.node()].run("sync")

    def connection(self, address: str) -> str:
        return f"host={address} port={self.port} {CONNECTION}"

    def get(self, what: str) -> Any:
        return self.cluster.get(f"{what} -n {self.namespace}")

    def query(self, statement: str) -> list[str]:
        address = self.cluster.guests[self.cluster.others(*self.cluster.unreachable)[0]].address
        return eventually(lambda: Host().run(*PSQL, self.connection(address), stdin=statement), TIMEOUT).out.split()

    def node(self) -> str:
        return str(eventually(lambda: self.get("pod db-0")["spec"].get("nodeName"), TIMEOUT))

    def record(self) -> Any:
        volume = self.cluster.get(f"pv {self.get('pvc data-db-0')['spec']['volumeName']}")
        return json.loads(volume["metadata"]["annotations"].get("forestay.dev/replication", "{}"))

    def await_pair(self) -> tuple[str, str]:
        """Returns the primary and the secondary, once both the record and the kernel show two current copies."""

        def pair() -> tuple[str, str]:
            record = self.record()
            assert record.get("state") == "Paired", record
            self.cluster.guests[record["owner"]].run("grep 'Primary/Secondary ds:UpToDate/UpToDate' /proc/drbd")
            return record["owner"], record["peer"]

        return eventually(pair, TIMEOUT)

    def await_commit(self) -> float:
        """Returns the time at which a transaction was acknowledged that began after this call."""
        since = time.time()
        return eventually(lambda: next((commit for commit in self.commits if commit.sent > since), None), TIMEOUT).acknowledged

    def lost_commits(self) -> list[Commit]:
        acknowledged = list(self.commits)
        assert acknowledged, "no commit was acknowledged"
        stored = set(self.query("SELECT id FROM ledger"))
        return [commit for commit in acknowledged if commit.key not in stored]

    def differing_kib(self) -> int:
        """Compares the copies block by block. Queries read only the primary's."""
        primary = self.cluster.guests[self.await_pair()[0]]
        primary.run(COMPARE_COPIES)
        eventually(lambda: primary.run("dmesg | grep 'Online verify done'"), TIMEOUT)
        return int(primary.run("sed -n 's/.* oos://p' /proc/drbd").out)

    @contextmanager
    def stopped(self) -> Iterator[None]:
        scale = f"stay scale statefulset/db -n {self.namespace} --replicas"
        self.cluster.desk.run(f"{scale} 0")
        eventually(lambda: self.get("pods")["items"] == [], TIMEOUT)
        yield
        self.cluster.desk.run(f"{scale} 1")

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Commits through each machine's node port, so that a primary that is cut off from the others still has a client."""
        stop = threading.Event()
        clients: dict[str, subprocess.Popen[bytes]] = {}

        def write(address: str) -> None:
            while not stop.wait(0.5):
                argv, pipe = [*PSQL, self.connection(address)], subprocess.PIPE
                with subprocess.Popen(argv, bufsize=0, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL) as clients[address]:
                    while not stop.is_set() and (commit := insert(clients[address])):
                        self.commits.append(commit)
                        stop.wait(COMMIT_INTERVAL)

        threads = [threading.Thread(target=write, args=[guest.address]) for guest in self.cluster.guests.values()]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            stop.set()
            for client in list(clients.values()):
                client.kill()
            for thread in threads:
                thread.join()


def insert(psql: subprocess.Popen[bytes]) -> Commit | None:
    assert psql.stdin
    assert psql.stdout
    sent = time.time()
    try:
        psql.stdin.write(INSERT.encode())
    except BrokenPipeError:
        return None
    line = psql.stdout.readline().decode()
    return Commit(line.strip(), sent, time.time()) if line.endswith("\n") else None
