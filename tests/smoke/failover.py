"""When the leader of three masters is killed, no acknowledged write is lost, and a Deployment still rolls out."""

import itertools
import json
import threading
from concurrent.futures import ThreadPoolExecutor

from loopback import Server, Testbed, testbed

# Through each master, both before and after the failure.
WRITES = 10
# With the default timeout, a busy or emulated machine holds one election after another.
MASTER = ["master", "--store-election-timeout=3s"]


def find_leader(masters: list[Server]) -> Server:
    roles = dict(line.split("\t")[:2] for line in masters[0].forestay("members").splitlines())
    assert sorted(roles.values()) == ["leads", "votes", "votes"], roles
    return next(master for master in masters if roles[master.name] == "leads")


def start_cluster(bed: Testbed) -> list[Server]:
    first, *others = masters = [Server(bed, name) for name in ("m1", "m2", "m3")]
    first.start(*MASTER, "--init")
    first.wait_for_api()
    tokens = {role: first.forestay("token", "create", "--for", role) for role in ("master", "node")}
    for master in others:
        master.start(*MASTER, "--join", first.address, "--token", tokens["master"])
        master.wait_for_api()
    bed.until("three masters vote", lambda: find_leader(masters))
    # A node does not discover masters on loopback, because they are not endpoints of the kubernetes Service.
    servers = [f"--server=https://{master.address}" for master in masters]
    Server(bed, "n1").start("node", "--join", first.address, "--token", tokens["node"], *servers)
    return masters


def write(master: Server, acknowledged: list[str], stop: threading.Event) -> None:
    for number in itertools.count():
        if stop.is_set() or master.name not in master.bed.running:
            return
        name = f"{master.name}-{number}"
        try:
            master.stay("create", "configmap", name, f"--from-literal=name={name}")
            acknowledged.append(name)
        except AssertionError as error:
            print(f"Not acknowledged: {error}")


def kill_leader_during_writes(bed: Testbed, masters: list[Server]) -> tuple[Server, list[str]]:
    """Returns the killed master and the names of the acknowledged ConfigMaps."""
    written: dict[Server, list[str]] = {master: [] for master in masters}
    stop = threading.Event()

    def wait_for_writes() -> None:
        goals = {master: len(written[master]) + WRITES for master in masters if master.name in bed.running}
        bed.until(f"{len(goals)} masters accept writes", lambda: all(len(written[master]) >= goals[master] for master in goals))

    with ThreadPoolExecutor(len(masters)) as pool:
        writers = [pool.submit(write, master, written[master], stop) for master in masters]
        try:
            wait_for_writes()
            leader = bed.until("the leader is known", lambda: find_leader(masters))
            print(f"Killing {leader.name}")
            leader.kill()
            wait_for_writes()
        finally:
            stop.set()
    for writer in writers:
        writer.result()
    return leader, [name for names in written.values() for name in names]


def assert_nothing_lost(master: Server, acknowledged: list[str]) -> None:
    # Only a failed request is retried. The first response must be complete.
    listed = master.bed.until(f"{master.name} responds", lambda: master.stay("get", "configmaps", "-o", "json"))
    stored = {item["metadata"]["name"]: item.get("data") for item in json.loads(listed)["items"]}
    lost = [name for name in acknowledged if stored.get(name) != {"name": name}]
    assert not lost, f"{master.name} lost acknowledged writes: {lost}"
    print(f"{master.name} has all {len(acknowledged)} acknowledged writes")


with testbed() as bed:
    masters = start_cluster(bed)
    masters[0].roll_out("hello:1")
    killed, acknowledged = kill_leader_during_writes(bed, masters)
    survivors = [master for master in masters if master is not killed]
    for master in survivors:
        assert_nothing_lost(master, acknowledged)
    survivors[0].roll_out("hello:2")
    killed.start(*MASTER)
    assert_nothing_lost(killed, acknowledged)
