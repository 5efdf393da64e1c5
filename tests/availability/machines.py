"""Machines on one switch, whose disks lose their unsynced writes in a power cut."""

import ctypes
import logging
import os
import secrets
import shlex
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness import Result, eventually
from harness.machine import SCRIPTS, enter_network
from harness.process import Host

HERE = Path(__file__).parent
CLONE_NEWNET = 0x40000000
# The client, which is also the machines' default gateway. It forwards nothing.
ROUTER = "10.0.0.254"
# EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH.
DISCARD_UNSYNCED = "import fcntl, os; fcntl.ioctl(os.open('/var/lib', os.O_RDONLY), 0x8004587D, bytes([2, 0, 0, 0]))"


def ip(*lines: str) -> str:
    return Host().run("ip", "-batch", "-", stdin="\n".join(lines) + "\n").out


@contextmanager
def testbed() -> Iterator[Path]:
    """Moves this thread into a new network with a switch, and yields a directory. They are removed even after a crash."""
    directory = Path(os.environ.get("TMPDIR", "/var/tmp"), f"forestay-site-{secrets.token_hex(3)}")
    (directory / "disks").mkdir(parents=True)
    remover = ["sh", str(SCRIPTS / "clear.sh"), directory.name, str(directory)]
    with (
        subprocess.Popen(remover, stdin=subprocess.PIPE, start_new_session=True),
        enter_network(Path("/proc/thread-self/ns/net")),
    ):
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "cannot create a network namespace")
        ip("link set lo up", "link add switch up address 02:00:00:00:00:fe type bridge", f"address add {ROUTER}/24 dev switch")
        yield directory


class Machine(ABC):
    """Commands start in a directory with `deploy/install` and `images.tar`."""

    # The factor by which time limits are extended.
    slowness = 1

    def __init__(self, directory: Path, number: int) -> None:
        self.directory = directory
        self.name = f"m{number}"
        self.address = f"10.0.0.{number}"
        self.mac = f"02:00:00:00:00:{number:02x}"
        self.disk = directory / "disks" / self.name
        self.log = directory / f"{self.name}.log"
        self.process: subprocess.Popen[bytes] | None = None

    def run(self, script: str, check: bool = True) -> Result:
        start = time.monotonic()
        result = self.execute(script)
        logging.info("%s# %.150s (%.1f s, exit code %d)", self.name, script, time.monotonic() - start, result.code)
        assert result.code == 0 or not check, f"{self.name}: `{script}` exited with code {result.code}:\n{result.text}"
        return result

    def power_on(self) -> None:
        """Without a disk, this is a new machine. Otherwise its service starts."""
        self.provide_disk()
        self.boot()

    def provide_disk(self) -> None:
        if not self.disk.exists():
            Host().run("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init=1", self.disk, "16G")

    @contextmanager
    def dropping(self, *sources: str) -> Iterator[None]:
        """Drops the IP packets that arrive from these networks. ARP keeps working."""
        self.run(
            "nft 'add table ip cut; add chain ip cut in { type filter hook prerouting priority -400; };"
            f" add rule ip cut in ip saddr {{ {', '.join(sources)} }} drop'"
        )
        yield
        self.run("nft delete table ip cut")

    @abstractmethod
    def execute(self, script: str) -> Result: ...

    @abstractmethod
    def boot(self) -> None: ...

    @abstractmethod
    def cut_power(self) -> None: ...

    @abstractmethod
    def reboot(self) -> None: ...


class NamespaceMachine(Machine):
    """It has no systemd, so the script `service` stands in for the unit."""

    init = ""

    def execute(self, script: str) -> Result:
        path = f"{os.environ['FORESTAY_BIN']}:{os.environ['PATH']}"
        environment = {"PATH": path, "HOME": "/run", "LOG": str(self.log), "FORESTAY_LOG": os.environ.get("FORESTAY_LOG", "info")}
        argv = ["sh", str(SCRIPTS / "enter.sh"), self.init, str(self.directory), "sh", "-ec", script]
        done = subprocess.run(argv, env=environment, input="", capture_output=True, text=True, timeout=900, check=False)
        return Result(done.returncode, done.stdout, done.stderr)

    def boot(self) -> None:
        if not (installer := self.directory / "deploy/install").exists():
            installer.parent.mkdir()
            installer.symlink_to(HERE / "service")
        argv = ["sh", str(SCRIPTS / "boot.sh"), self.directory.name, self.name, str(HERE / "init")]
        self.process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, start_new_session=True)
        assert self.process.stdout
        assert self.process.stdout.readline() == b"ready\n", f"{self.name} did not boot"
        self.init = Host().run("pgrep", "--parent", str(self.process.pid)).out.strip()
        ip(f"link add {self.name} up master switch type veth peer name eth0 address {self.mac} netns {self.init}")
        self.run(f"""
            mount -o loop,noinit_itable {shlex.quote(str(self.disk))} /var/lib
            mkdir -p /run/etc/upper /run/etc/work
            mount -t overlay machine -o lowerdir=/etc,upperdir=/run/etc/upper,workdir=/run/etc/work /etc
            rm -rf /etc/hosts /etc/resolv.conf /etc/machine-id /etc/forestay /etc/cni
            mount --make-rshared /
            {shlex.quote(str(HERE / "../vm/image/identity"))} {self.name} {self.address} {ROUTER}
            mkdir /etc/forestay
            echo 'runtime: builtin' >/etc/forestay/config.yaml
            deploy/install --boot""")

    def cut_power(self) -> None:
        assert self.process
        # First, because the kernel closes the connections of killed processes.
        ip(f"link set {self.name} nomaster")
        self.run(f"/usr/bin/python3 -S -c {shlex.quote(DISCARD_UNSYNCED)}")
        ip(f"link delete {self.name}")
        self.process.kill()
        self.process.communicate()
        self.process = None
        eventually(lambda: not Host().run("losetup", "--associated", self.disk).out)

    def reboot(self) -> None:
        self.run("deploy/install --stop; sync --file-system /var/lib")
        self.cut_power()
        self.power_on()
