"""A machine made of Linux namespaces, with its own cgroup root and no connection to the host's network."""

import ctypes
import os
import secrets
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from .process import Host
from .waiting import eventually

# Shared with the Rust tests.
SCRIPTS = Path(__file__).parents[2] / "cluster/src/machines"
# Set for commands on a machine, to its directory.
INSIDE = "APPLICATIONS_CLUSTER"


def setns(descriptor: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(descriptor, 0) != 0:
        raise OSError(ctypes.get_errno(), "cannot enter the network namespace")


@contextmanager
def enter_network(path: Path) -> Iterator[None]:
    with open("/proc/thread-self/ns/net") as previous, path.open() as target:
        setns(target.fileno())
        try:
            yield
        finally:
            setns(previous.fileno())


class Machine(Host):
    """All state is in the directory, so that several processes can use one machine."""

    address = "192.0.2.1"
    node = "node-1"

    def __init__(self, directory: Path) -> None:
        self.directory = directory.resolve()
        self.is_inside = os.environ.get(INSIDE) == str(self.directory)

    def create(self) -> None:
        self.directory.mkdir(mode=0o711, parents=True)
        (self.directory / "tmp").mkdir()
        (self.directory / "cgroup").write_text(f"forestay-app-{secrets.token_hex(4)}")

    @property
    def cgroup(self) -> str:
        return (self.directory / "cgroup").read_text()

    def boot(self) -> None:
        log = self.directory / "boot.log"
        argv = ["sh", str(SCRIPTS / "boot.sh"), self.cgroup, self.node, str(Path(__file__).with_name("init"))]
        with log.open("w") as output:
            parent = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)
        eventually(lambda: "booted" in log.read_text() or parent.poll() is not None)
        assert parent.poll() is None, f"the machine did not boot:\n{log.read_text()}"
        (self.directory / "init.pid").write_text(Host().run("pgrep", "--parent", str(parent.pid)).out.strip())
        # Four tests run at once. By default, the whole machine would get the CPU share of a single process.
        for file, weight in [(f"cpu/{self.cgroup}/cpu.shares", "4096"), (f"{self.cgroup}/cpu.weight", "400")]:
            if (path := Path("/sys/fs/cgroup", file)).exists():
                path.write_text(weight)

    @contextmanager
    def remover(self) -> Iterator[None]:
        """Removes the machine at the end of the block, or when this process is killed."""
        argv = ["sh", str(SCRIPTS / "clear.sh"), self.cgroup, str(self.directory)]
        with subprocess.Popen(argv, stdin=subprocess.PIPE, start_new_session=True) as process:
            yield
        assert process.returncode == 0, f"cannot remove the machine in {self.directory}: see the errors above"

    def remove(self) -> None:
        with self.remover():
            pass

    @property
    def init(self) -> Path:
        """The directory of the machine's first process in /proc."""
        if self.is_inside:
            return Path("/proc/1")
        process = Path("/proc", (self.directory / "init.pid").read_text())
        if not process.exists() or self.cgroup not in (process / "cgroup").read_text():
            raise RuntimeError(f"the machine in {self.directory} is not running")
        return process

    def command(self, argv: Sequence[str | Path]) -> list[str]:
        enter = ["sh", str(SCRIPTS / "enter.sh"), self.init.name, os.getcwd()]
        return super().command(argv if self.is_inside else [*enter, *argv])

    def environment(self) -> dict[str, str]:
        inherited = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        return inherited | {INSIDE: str(self.directory), "TMPDIR": str(self.directory / "tmp")}

    def network(self) -> AbstractContextManager[None]:
        """Sockets that this thread creates in the block belong to the machine's network."""
        return enter_network(self.init / "ns/net")

    def add_host(self, name: str, address: str) -> None:
        self.run("tee", "--append", "/etc/hosts", stdin=f"{address} {name}\n")

    @contextmanager
    def client(self) -> Iterator["Client"]:
        """Adds a network namespace to the machine's link."""
        # mkdir reserves the address atomically. It is never reused, so no ARP entry is stale.
        reserve = "for n in $(seq 100 199); do mkdir /run/client$n 2>/dev/null && echo $n && exit; done; exit 1"
        client = Client(self, int(self.run("sh", "-c", reserve).out))
        self.run("ip", "netns", "add", client.name)
        try:
            self.run(*f"ip link add {client.name} up master eth0 type veth peer name eth0 netns {client.name}".split())
            client.run("ip", "-batch", "-", stdin=f"link set lo up\nlink set eth0 up\naddress add {client.address}/24 dev eth0\n")
            eventually(lambda: "state forwarding" in self.run("bridge", "link", "show", "dev", client.name).out)
            yield client
        finally:
            self.run("ip", "netns", "delete", client.name)


class Client(Host):
    """Another host on a machine's link. It shares the machine's files."""

    def __init__(self, machine: Machine, number: int) -> None:
        self.machine = machine
        self.name = f"client{number}"
        self.address = f"192.0.2.{number}"

    def command(self, argv: Sequence[str | Path]) -> list[str]:
        return self.machine.command(["nsenter", f"--net=/run/netns/{self.name}", *argv])

    def environment(self) -> dict[str, str]:
        return self.machine.environment()

    def network(self) -> AbstractContextManager[None]:
        return enter_network(self.machine.init / "root/run/netns" / self.name)
