"""Checks that PostgreSQL with Patroni keeps its committed rows when the primary loses power.

cluster-in-vms run --nodes 2 --runtime builtin --image patroni.tar -- pytest
"""

import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest
from forestay_vms import Cluster, Faults, eventually

MANIFEST = Path(__file__).with_name("patroni.yaml").read_text()


class LostRows(AssertionError):
    """Rows are missing although PostgreSQL acknowledged their commit."""


class Database:
    def __init__(self, cluster: Cluster, is_synchronous: bool) -> None:
        self.cluster = cluster
        self.is_synchronous = is_synchronous
        self.namespace = f"patroni-{uuid.uuid4().hex[:6]}"

    def field(self, resource: str, path: str) -> str:
        return self.cluster.stay("get", "-n", self.namespace, resource, "-o", f"jsonpath={{{path}}}").strip()

    def exec(self, pod: str, *command: str) -> str:
        return self.cluster.stay("exec", "-n", self.namespace, pod, "--", *command, timeout=120).strip()

    def sql(self, pod: str, statement: str, connection: str = "postgres") -> str:
        return self.exec(pod, "psql", "-At", "-c", statement, connection)

    def rows(self, pod: str) -> set[int]:
        return {int(row) for row in self.sql(pod, "SELECT id FROM orders").split()}

    def wait_for_standby(self) -> tuple[str, str]:
        """Returns the primary's and the standby's pod once Patroni is able to fail over."""
        primary = eventually("there is a primary", lambda: self.field("endpoints/db", ".metadata.annotations.leader"))
        streaming = "SELECT application_name FROM pg_stat_replication WHERE state = 'streaming' AND replay_lsn IS NOT NULL"
        standby = eventually("the standby is streaming", lambda: self.sql(primary, streaming))
        if self.is_synchronous:
            path = ".metadata.annotations.sync_standby"
            eventually("the standby is synchronous", lambda: self.field("endpoints/db-sync", path) == standby)
        return primary, standby

    def try_insert(self, pod: str, row: int) -> bool:
        """Returns True if the commit is acknowledged, and False if it blocks on the standby."""
        self.exec(pod, "sh", "-c", f"psql -c 'INSERT INTO orders VALUES ({row})' >/tmp/reply-{row} 2>&1 &")

        def is_acknowledged() -> bool:
            return self.exec(pod, "cat", f"/tmp/reply-{row}") == "INSERT 0 1"

        blocked = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
        eventually("the commit returns or blocks", lambda: is_acknowledged() or self.sql(pod, blocked))
        return is_acknowledged()


@pytest.fixture
def db(vm_cluster: Cluster, synchronous_mode: str) -> Iterator[Database]:
    assert len(vm_cluster.nodes) >= 2, "the primary and the standby need a node each; pass --nodes 2"
    db = Database(vm_cluster, is_synchronous=synchronous_mode == "true")
    manifest = MANIFEST.replace("synchronous_mode: true", f"synchronous_mode: {synchronous_mode}")
    vm_cluster.stay("create", "namespace", db.namespace)
    vm_cluster.stay("apply", "-n", db.namespace, "-f", "-", stdin=manifest)
    yield db
    vm_cluster.stay("delete", "namespace", db.namespace, "--wait=false")


UNSAFE = pytest.mark.xfail(raises=LostRows, strict=True, reason="asynchronous replication loses commits")


@pytest.mark.parametrize("synchronous_mode", [pytest.param("true", id="safe"), pytest.param("false", id="unsafe", marks=UNSAFE)])
def test_committed_rows_survive_a_power_cut(db: Database, vm_faults: Faults) -> None:
    primary, standby = db.wait_for_standby()
    primary_node, standby_node = (db.field(f"pod/{pod}", ".spec.nodeName") for pod in (primary, standby))
    db.sql(primary, "CREATE TABLE orders AS SELECT generate_series(1, 100) AS id")
    committed = set(range(1, 101))
    eventually("the standby has the rows", lambda: db.rows(standby) == committed)

    # A standby normally lags by milliseconds. Dropping its packets ensures that the power fails during that lag.
    vm_faults.link(primary_node, standby_node, loss=1)
    if db.try_insert(primary, 101):
        committed.add(101)
    vm_faults.power_cut(primary_node)

    eventually("the standby is promoted", lambda: db.sql(standby, "SELECT pg_is_in_recovery()") == "f")
    if lost := committed - db.rows(standby):
        raise LostRows(f"committed rows are missing after the failover: {sorted(lost)}")

    # The old primary returns as a standby, and the Service leads to the new primary.
    vm_faults.undo()
    assert db.wait_for_standby() == (standby, primary)
    db.sql(primary, "INSERT INTO orders VALUES (102)", connection="host=db password=example")
    eventually("the old primary catches up", lambda: db.rows(primary) == committed | {102})
