"""Masters and nodes on loopback with simulated pods, which need no privileges."""

import os
import random
import socket
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TypeVar

from harness.process import Host
from harness.waiting import eventually

T = TypeVar("T")
# In seconds, for each step. Enough for a busy or emulated machine.
TIMEOUT = 300
PORTS = ["api", "failover", "store-peer", "kubelet", "proxy", "proxy-health", "controllers", "scheduler"]


def claim_ports(cleanup: ExitStack) -> range:
    """Reserves ports in the same way as `test_ports::claim`, so that Rust tests can run at the same time."""
    firsts = [first for block in range(11_000, 29_700, 300) for first in range(block, block + 100, 10)]
    for first in random.sample(firsts, len(firsts)):
        ports = range(first, first + len(PORTS))
        with suppress(OSError), ExitStack() as claim:
            claim.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)).bind(f"\0forestay-test-ports-{first}")
            for port in ports:
                socket.create_server(("127.0.0.1", port)).close()
            cleanup.push(claim.pop_all())
            return ports
    raise RuntimeError("no ports are free between 11000 and 30000")


class Testbed(Host):
    def __init__(self, directory: Path, cleanup: ExitStack) -> None:
        self.directory = directory
        self.cleanup = cleanup
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        (directory / "config.yaml").write_text("{}")

    def environment(self) -> dict[str, str]:
        """Nothing in it refers to the user's cluster or configuration."""
        return {
            "PATH": f"{os.environ['FORESTAY_BIN']}:{os.environ['PATH']}",
            "HOME": str(self.directory),
            "FORESTAY_CONFIG": str(self.directory / "config.yaml"),
        }

    def until(self, description: str, condition: Callable[[], T | None]) -> T:
        """Waits for the condition, but fails as soon as a server exits."""

        def check() -> T | None:
            for name, process in self.running.items():
                if process.poll() is not None:
                    raise RuntimeError(f"{name} exited with code {process.returncode}")
            return condition()

        print(f"Waiting until {description}")
        return eventually(check, TIMEOUT)


@contextmanager
def testbed() -> Iterator[Testbed]:
    with tempfile.TemporaryDirectory(prefix="forestay-smoke-") as directory, ExitStack() as cleanup:
        try:
            yield Testbed(Path(directory), cleanup)
        except BaseException:
            for log in sorted(Path(directory).glob("*.log")):
                print(f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-40:], sep="\n")
            raise


class Server:
    """The data directory, ports and process of one machine."""

    def __init__(self, bed: Testbed, name: str) -> None:
        self.bed = bed
        self.name = name
        self.data_dir = bed.directory / name
        self.kubeconfig = self.data_dir / "admin.kubeconfig"
        ports = dict(zip(PORTS, claim_ports(bed.cleanup), strict=True))
        self.address = f"127.0.0.1:{ports['api']}"
        self.flags = [
            f"--data-dir={self.data_dir}",
            f"--node-name={name}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--runtime=fake",
            "--proxy-mode=recording",
            *(f"--{listener}-port={port}" for listener, port in ports.items()),
        ]
        bed.cleanup.callback(self.kill)

    def start(self, *args: str) -> None:
        # Linux shares CPU time by session, so the server needs its own, like each client. It must not outlive a killed test.
        argv = ["setsid", "setpriv", "--pdeathsig=KILL", "forestay", *args, *self.flags]
        with (self.bed.directory / f"{self.name}.log").open("a") as log:
            process = subprocess.Popen(argv, env=self.bed.environment(), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.bed.running[self.name] = process

    def kill(self) -> None:
        if process := self.bed.running.pop(self.name, None):
            process.kill()
            process.wait()

    def forestay(self, *args: str | Path) -> str:
        return self.bed.run("forestay", *args, *self.flags).out.strip()

    def stay(self, *args: str, stdin: str | None = None) -> str:
        """Sends the request to this master only."""
        target = [f"--kubeconfig={self.kubeconfig}", f"--server=https://{self.address}"]
        return self.bed.run("stay", *target, *args, stdin=stdin).out.strip()

    def wait_for_api(self) -> None:
        self.bed.until(f"{self.name} serves the API", lambda: self.stay("get", "serviceaccount/default"))

    def roll_out(self, image: str) -> None:
        """Applies the example with this image, and waits until its only pods are three ready ones with the image."""
        example = (Path(__file__).parents[2] / "deploy/examples/hello-deployment.yaml").read_text()
        manifest = example.replace("forestay/hello:1", image)
        self.bed.until(f"{image} is applied", lambda: self.stay("apply", "-f", "-", stdin=manifest))

        def is_complete() -> bool:
            columns = "{range .items[*]}{.spec.containers[0].image}={.status.containerStatuses[*].ready} {end}"
            pods = self.stay("get", "pods", "-o", f"jsonpath={columns}").split()
            assert pods == [f"{image}=true"] * 3, pods
            return True

        self.bed.until(f"{image} is rolled out", is_complete)
