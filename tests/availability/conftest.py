import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from machines import NamespaceMachine, testbed
from virtual_machines import VirtualMachine, guest_image
from website import WORKLOADS, Site, write_images


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--vms", action="store_true", help="use emulated machines with systemd instead of namespaces")


@pytest.fixture
def one_machine(request: pytest.FixtureRequest) -> Iterator[Site]:
    """The site on m1, under the client's requests. The other machines are off."""
    kind = VirtualMachine if request.config.getoption("--vms") and guest_image() else NamespaceMachine
    with testbed() as directory:
        write_images(directory / "images.tar")
        site = Site([kind(directory, number) for number in (1, 2, 3)])
        try:
            site.start()
            with site.client.sending():
                site.await_answers(*WORKLOADS)
                yield site
        finally:
            logs = Path(os.environ["CARGO_TARGET_DIR"], "availability", request.node.name)
            logs.mkdir(parents=True, exist_ok=True)
            for log in directory.glob("*.log"):
                shutil.copy(log, logs)
            for machine in site.machines.values():
                if machine.process:
                    machine.cut_power()


@pytest.fixture
def site(one_machine: Site) -> Site:
    """The site on three machines. Growing must fail no request, and keep every container."""
    before = one_machine.containers()
    with one_machine.judging("growth to three machines") as scores:
        one_machine.grow()
    assert {name: score.failures for name, score in scores.items() if score.failures} == {}
    assert before <= one_machine.containers()
    return one_machine
