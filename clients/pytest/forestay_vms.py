"""pytest fixtures for a cluster in virtual machines. Run the tests with `cluster-in-vms run -- pytest`."""

import json
import os
import re
import shlex
import subprocess
import time
import uuid
from collections import Counter
from collections.abc import Callable, Generator, Iterator
from pathlib import Path
from typing import Any, TypeVar

import pytest

__all__ = ["Cluster", "CommandError", "Faults", "eventually"]

T = TypeVar("T")

# In seconds. An emulated machine can take minutes to boot.
TIMEOUT = 600.0


class CommandError(Exception):
    """A command could not be started, failed or timed out."""


def _run(*arguments: str, stdin: str = "", timeout: float = TIMEOUT) -> str:
    argv = ["cluster-in-vms", *arguments]
    try:
        result = subprocess.run(argv, input=stdin, capture_output=True, errors="replace", timeout=timeout, check=False)
    except OSError as error:
        raise CommandError(f"cannot start cluster-in-vms: {error.strerror}; check that it is on PATH") from None
    except subprocess.TimeoutExpired:
        raise CommandError(f"`{shlex.join(argv)}` timed out after {timeout:g} s") from None
    if result.returncode != 0:
        raise CommandError(f"`{shlex.join(argv)}` exited with code {result.returncode}:\n{result.stdout}{result.stderr}")
    return result.stdout


def eventually(description: str, condition: Callable[[], T | None], timeout: float = TIMEOUT) -> T:
    """Polls `condition` and returns its first truthy result. A `CommandError` is retried too."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            if value := condition():
                return value
            last = repr(value)
        except CommandError as error:
            last = str(error)
        if time.monotonic() >= deadline:
            raise TimeoutError(f"waited {timeout:g} s until {description}; last result: {last}")
        time.sleep(2)


class Cluster:
    """The cluster of `cluster-in-vms run` or `up`. Network faults do not affect the connections to its machines."""

    def __init__(self) -> None:
        status = json.loads(_run("status", "-o", "json"))
        machines = status["machines"]
        self.kubeconfig: str = status["kubeconfig"]
        self.masters: list[str] = [machine["name"] for machine in machines if machine["role"] == "master"]
        self.nodes: list[str] = [machine["name"] for machine in machines if machine["role"] == "node"]
        self.addresses: dict[str, str] = {machine["name"]: machine["address"] for machine in machines}

    def stay(self, *arguments: str, stdin: str = "", timeout: float = TIMEOUT) -> str:
        """Runs `stay` as the administrator and returns its standard output."""
        return _run("stay", *arguments, stdin=stdin, timeout=timeout)

    def get(self, *arguments: str) -> Any:
        """Returns the parsed output of `stay get -o json`."""
        return json.loads(self.stay("get", "-o", "json", *arguments))

    def exec(self, machine: str, *command: str, stdin: str = "", timeout: float = TIMEOUT) -> str:
        """Runs a command as root on a machine and returns its standard output."""
        return _run("exec", machine, *command, stdin=stdin, timeout=timeout)

    def wait_ready(self) -> None:
        """Waits until every node is Ready and has renewed its Lease, since a failed node stays Ready for a while."""

        def heartbeats() -> set[tuple[str, str]]:
            leases = self.get("leases", "-n", "kube-node-lease")["items"]
            return {(lease["metadata"]["name"], lease["spec"]["renewTime"]) for lease in leases}

        eventually("the API server responds", lambda: self.get("nodes"))
        if self.nodes:
            before = eventually("the nodes have Leases", heartbeats)
            eventually("all nodes renew their Leases", lambda: {name for name, _ in heartbeats() - before} >= set(self.nodes))
            eventually("all nodes are Ready", lambda: self.stay("wait", "--for=condition=Ready", "nodes", *self.nodes))


class Faults:
    """The commands of `cluster-in-vms fault`. Each method returns once the fault is in effect."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._is_used = False
        self._slow_disks: set[str] = set()
        self._full_disks: set[str] = set()
        self._clock_offsets: Counter[str] = Counter()

    def _inject(self, *arguments: str) -> None:
        self._is_used = True
        _run("fault", *arguments)

    def _reset_clocks(self, machines: tuple[str, ...]) -> None:
        for machine in machines:
            del self._clock_offsets[machine]

    def power_cut(self, *machines: str) -> None:
        """Cuts the power of the machines at once. Writes that were not synced are lost."""
        self._inject("power-cut", *machines)

    def power_on(self, *machines: str) -> None:
        """Boots the machines, without waiting for their nodes to be Ready."""
        self._inject("power-on", *machines)
        self._reset_clocks(machines)

    def reboot(self, *machines: str) -> None:
        """Shuts the machines down cleanly and boots them again."""
        self._inject("reboot", *machines)
        self._reset_clocks(machines)

    def kill(self, machine: str) -> None:
        """Sends SIGKILL to Forestay, which systemd then restarts."""
        self._inject("kill", machine)

    def pause(self, machine: str) -> None:
        """Stops the machine's CPUs."""
        self._inject("pause", machine)

    def resume(self, machine: str) -> None:
        """Undoes `pause`."""
        self._inject("resume", machine)

    def partition(self, *machines: str) -> None:
        """Lets the machines reach only each other."""
        self._inject("partition", *machines)

    def link(self, source: str, destination: str, *, loss: float = 0, delay_ms: int = 0) -> None:
        """Drops a share of the packets (0 to 1) or delays them, in one direction."""
        self._inject("link", source, destination, f"--loss={loss}", f"--delay-ms={delay_ms}")

    def heal(self) -> None:
        """Undoes every `partition` and `link`."""
        self._inject("heal")

    def slow_disk(self, machine: str, *, iops: int | None = None, bandwidth: str | None = None) -> None:
        """Throttles the machine's disks. `bandwidth` is a size per second, such as "1M"."""
        limits = {"iops": iops, "bandwidth": bandwidth}
        self._inject("slow-disk", machine, *(f"--{name}={limit}" for name, limit in limits.items() if limit is not None))
        self._slow_disks.add(machine)

    def restore_disk(self, machine: str) -> None:
        """Undoes `slow_disk`."""
        self._inject("restore-disk", machine)
        self._slow_disks.discard(machine)

    def fill_disk(self, disk: str) -> None:
        """Fills a machine's root file system ("w1") or another one ("w1:/data")."""
        self._inject("fill-disk", disk)
        self._full_disks.add(disk)

    def free_disk(self, disk: str) -> None:
        """Undoes `fill_disk`."""
        self._inject("free-disk", disk)
        self._full_disks.discard(disk)

    def clock(self, machine: str, seconds: int) -> None:
        """Moves the machine's clock forward, or back if `seconds` is negative, until its next boot."""
        self._inject("clock", machine, str(seconds))
        self._clock_offsets[machine] += seconds

    def undo(self) -> None:
        """Undoes all faults and waits until the nodes are Ready."""
        if not self._is_used:
            return
        machines = json.loads(_run("status", "-o", "json"))["machines"]
        self.heal()
        for machine in machines:
            if machine["state"] == "paused":
                self.resume(machine["name"])
        for name in sorted(self._slow_disks):
            self.restore_disk(name)
        if off := [machine["name"] for machine in machines if machine["state"] == "off"]:
            self.power_on(*off)
        # The remaining commands need a running guest.
        for disk in sorted(self._full_disks):
            self.free_disk(disk)
        for name, seconds in list(self._clock_offsets.items()):
            if seconds:
                self.clock(name, -seconds)
        self._cluster.wait_ready()
        self._is_used = False


_CONNECTED = pytest.StashKey[bool]()


@pytest.fixture(scope="session")
def vm_cluster(pytestconfig: pytest.Config) -> Iterator[Cluster]:
    """The running cluster, which all tests share. $KUBECONFIG points to it."""
    try:
        cluster = Cluster()
    except CommandError as error:
        raise pytest.fail.Exception(f"no cluster found; use `cluster-in-vms run -- pytest`\n{error}", pytrace=False) from None
    pytestconfig.stash[_CONNECTED] = True
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KUBECONFIG", cluster.kubeconfig)
        yield cluster


@pytest.fixture
def vm_faults(vm_cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[Faults]:
    """Injects faults and undoes them after the test. If the cluster does not recover, the remaining tests are not run."""
    if os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1") != "1":
        pytest.fail("faults would affect the tests that run in parallel; run pytest with -n0", pytrace=False)
    faults = Faults(vm_cluster)
    yield faults
    try:
        faults.undo()
    except (CommandError, TimeoutError):
        request.session.shouldfail = f"the cluster did not recover from the faults of {request.node.nodeid}"
        raise


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Collects logs for a failed test before its fixtures are torn down. `tryfirst` lets it see the outcome after xfail."""
    report = yield
    if report.failed and "vm_cluster" in getattr(item, "fixturenames", ()) and _CONNECTED in item.config.stash:
        name = re.sub(r"[^A-Za-z0-9_]+", "-", f"{item.name[:100]}-{uuid.uuid4().hex[:6]}")
        directory = str(Path(item.config.invocation_params.dir, os.environ.get("FORESTAY_VM_ARTIFACTS", "vm-artifacts"), name))
        try:
            _run("collect", directory)
        except CommandError as error:
            report.sections.append(("cluster logs could not be collected", str(error)))
        else:
            report.sections.append(("cluster logs", directory))
            # JUnit properties come from the test's last report, which may be this one or a later one.
            for owner in (item, report):
                owner.user_properties.append(("vm_logs", directory))
    return report
