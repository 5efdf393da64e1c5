"""The costs of sized and replicated volumes: tests/availability/run benchmark_volumes.py."""

import re
import statistics
import time
from collections.abc import Iterator, Mapping, Sequence

import pytest
import yaml
from database import TIMEOUT, Database
from guest_cluster import GuestCluster
from harness import eventually
from harness.process import Host
from machines import Machine, NamespaceMachine, testbed
from manual_drbd import encrypt_link, replicate
from test_sized import RELEASE_DEVICES
from website import write_images

ROUNDS = 3
ROUND_SECONDS = 30
IDLE_VOLUMES = 10
MEMORY = "sync; echo 3 >/proc/sys/vm/drop_caches; echo 1 >/proc/sys/vm/stat_refresh; cat /proc/meminfo"
MANUAL_VOLUME = """
    apiVersion: v1
    kind: PersistentVolume
    metadata: {name: manual}
    spec:
      storageClassName: manual
      accessModes: [ReadWriteOnce]
      capacity: {storage: 1Gi}
      local: {path: %s}
      nodeAffinity:
        required:
          nodeSelectorTerms: [matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%s]}]]"""


def report(what: str, samples: Sequence[float]) -> None:
    print(f"{what}: {statistics.median(samples):.2f} ({min(samples):.2f} to {max(samples):.2f}, {len(samples)} samples)")


def compare_rates(databases: Mapping[str, Database], scale: int) -> None:
    """Runs pgbench against two databases in alternating rounds."""
    targets = {name: each.connection(each.cluster.guests[each.node()].address) for name, each in databases.items()}
    rates: dict[str, list[float]] = {name: [] for name in targets}
    for target in targets.values():
        Host().run("pgbench", "--initialize", f"--scale={scale}", target, timeout=TIMEOUT)
    for _ in range(ROUNDS):
        for name, target in targets.items():
            output = Host().run("pgbench", "--client=4", "--protocol=prepared", f"--time={ROUND_SECONDS}", target).out
            rates[name] += map(float, re.findall(r"^tps = ([\d.]+)", output, re.MULTILINE))
    for name, samples in rates.items():
        report(f"{name}, transactions per second", samples)
    report(" / ".join(rates), [ours / theirs for ours, theirs in zip(*rates.values(), strict=True)])


def start_seconds(database: Database) -> float:
    """From the pod's creation to its first commit: the part of a failover that emulation slows most."""
    with database.stopped():
        start = time.time()
    return database.await_commit() - start


def used_mib(machine: Machine) -> float:
    """The memory of processes and the kernel, without the page cache."""
    kib = {name: int(value) for name, value in re.findall(r"^(\w+): +(\d+)", machine.run(MEMORY).out, re.MULTILINE)}
    return (kib["MemTotal"] - kib["MemFree"] - kib["Buffers"] - kib["Cached"] + kib["Shmem"]) / 1024


@pytest.fixture
def native() -> Iterator[GuestCluster]:
    with testbed() as directory:
        write_images(directory / "images.tar", "postgres:1")
        machine = NamespaceMachine(directory, 1)
        machine.power_on()
        try:
            machine.run("deploy/install up; stay image import images.tar")
            yield GuestCluster([machine], [machine])
        finally:
            machine.run(RELEASE_DEVICES, check=False)
            machine.cut_power()


def test_sized_beside_a_directory(native: GuestCluster) -> None:
    databases = {name: Database(native, name, port) for name, port in (("sized", 30001), ("standard", 30002))}
    for name, database in databases.items():
        database.start(name, "2Gi")
    compare_rates(databases, scale=10)


def test_start_without_emulation(native: GuestCluster) -> None:
    database = Database(native)
    database.start("sized")
    with database.writing():
        report("Seconds to start the pod", [start_seconds(database) for _ in range(ROUNDS)])


def test_replicated_beside_manual_drbd(cluster: GuestCluster) -> None:
    database = Database(cluster)
    database.start(size="256Mi")
    pair = [cluster.guests[name] for name in database.await_pair()]
    with database.writing():
        report("Seconds to start the pod", [start_seconds(database) for _ in range(ROUNDS)])
    directory = replicate(pair, encrypt_link(pair), 999, "256M") + "/data"
    pair[0].run(f"mkdir {directory}")
    cluster.apply(MANUAL_VOLUME % (directory, pair[0].name))
    manual = Database(cluster, "manual", 30001)
    manual.start("manual", volumeName="manual")
    compare_rates({"replicated": database, "manual": manual}, scale=1)


def test_memory_of_idle_volumes(cluster: GuestCluster) -> None:
    def run_pod(claims: Sequence[str]) -> None:
        mounts = [{"name": name, "mountPath": f"/{name}"} for name in claims]
        spec = {
            "nodeSelector": {"kubernetes.io/hostname": "m1"},
            "restartPolicy": "Never",
            "containers": [{"name": "main", "image": "postgres:1", "command": ["true"], "volumeMounts": mounts}],
            "volumes": [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in claims],
        }
        cluster.apply(yaml.safe_dump({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "user"}, "spec": spec}))
        eventually(lambda: cluster.get("pod user")["status"]["phase"] == "Succeeded", TIMEOUT)
        cluster.desk.run("stay delete pod user")

    # A node's first pod loads kernel modules, which are not a cost of volumes.
    run_pod([])
    before = {name: used_mib(guest) for name, guest in cluster.guests.items()}
    claims = [f"idle-{number}" for number in range(IDLE_VOLUMES)]
    spec = {"storageClassName": "replicated", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": spec}
    cluster.apply(yaml.safe_dump_all(claim | {"metadata": {"name": name}} for name in claims))
    run_pod(claims)
    cluster.desk.run(f"stay wait pvc {' '.join(claims)} --for=condition=Replicated --timeout {TIMEOUT}s")
    for name, guest in cluster.guests.items():
        copies = guest.run("cat /proc/drbd", check=False).out.count("ds:UpToDate/UpToDate")
        print(f"{name}: {copies} copies, {used_mib(guest) - before[name]:.1f} MiB more")
