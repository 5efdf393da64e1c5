import os
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest
from guest_cluster import GuestCluster
from machines import Machine, NamespaceMachine, testbed
from virtual_machines import VirtualMachine, guest_image
from website import WORKLOADS, Site, write_images


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--vms", action="store_true", help="use emulated machines with systemd instead of namespaces")
    parser.addoption("--seed", type=int, default=1, help="selects the order of the volume faults")
    parser.addoption("--soak-rounds", type=int, default=6, help="the length of the soak of loop devices")


@contextmanager
def powering_off(machines: Sequence[Machine], test: str) -> Iterator[None]:
    """After the block, saves the machines' logs and cuts their power."""
    try:
        yield
    finally:
        logs = Path(os.environ["CARGO_TARGET_DIR"], "availability", test)
        logs.mkdir(parents=True, exist_ok=True)
        for log in machines[0].directory.glob("*.log"):
            shutil.copy(log, logs)
        for machine in machines:
            if machine.process:
                machine.cut_power()


@pytest.fixture
def guests(request: pytest.FixtureRequest) -> Iterator[list[VirtualMachine]]:
    """Three emulated machines, which are off."""
    guest_image()
    with testbed() as directory:
        write_images(directory / "images.tar", "postgres:1")
        machines = [VirtualMachine(directory, number) for number in (1, 2, 3)]
        with powering_off(machines, request.node.name):
            yield machines


@pytest.fixture
def cluster(request: pytest.FixtureRequest, guests: list[VirtualMachine]) -> Iterator[GuestCluster]:
    """A running cluster of the guests. Without --vms, each guest's master runs outside the emulation."""
    natives = [NamespaceMachine(guests[0].directory, number) for number in (11, 12, 13)]
    with powering_off(natives, request.node.name):
        cluster = GuestCluster(guests, guests if request.config.getoption("--vms") else natives)
        cluster.start()
        yield cluster


@pytest.fixture
def one_machine(request: pytest.FixtureRequest) -> Iterator[Site]:
    """The site on m1, under the client's requests. The other machines are off."""
    kind = VirtualMachine if request.config.getoption("--vms") and guest_image() else NamespaceMachine
    with testbed() as directory:
        write_images(directory / "images.tar", "busybox:1", "nginx:1")
        machines: list[Machine] = [kind(directory, number) for number in (1, 2, 3)]
        with powering_off(machines, request.node.name):
            site = Site(machines)
            site.start()
            with site.client.sending():
                site.await_answers(*WORKLOADS)
                yield site


@pytest.fixture
def site(one_machine: Site) -> Site:
    """The site on three machines. Growing must fail no request, and keep every container."""
    before = one_machine.containers()
    with one_machine.judging("growth to three machines") as scores:
        one_machine.grow()
    assert {name: score.failures for name, score in scores.items() if score.failures} == {}
    assert before <= one_machine.containers()
    return one_machine
