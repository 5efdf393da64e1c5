"""Emulated machines with systemd, on the image of tests/vm."""

import functools
import os
import re
import shlex
import socket
import subprocess
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from harness import Result, eventually
from harness.process import Host
from machines import HERE, ROUTER, Machine, ip

SHELL_PORT = 2323
# The image starts /opt/vm-agent. This one serves a shell on the test's private network.
AGENT = f"#!/bin/sh\nexec busybox nc -ll -p {SHELL_PORT} -e /bin/sh\n"
# tests/vm/src/machine.rs explains these.
QEMU = "qemu-system-x86_64 -machine q35 -accel tcg,tb-size=768 -cpu Westmere,-cx16 -nodefaults -no-reboot -display none"
NBDKIT = "nbdkit --foreground --exit-with-parent --log=null --filter=cache --filter=fua file cache=writeback fuamode=discard"
# Under emulation, the cipher of WireGuard is faster without SSSE3.
KERNEL_PARAMETERS = (
    "console=ttyS0 quiet panic=-1 no_timer_check mitigations=off norandmaps net.ifnames=0 tsc=reliable"
    " clearcpuid=ssse3 cryptomgr.notests systemd.show_status=0 systemd.journald.forward_to_console=1"
    " systemd.mask=docker.service systemd.mask=docker.socket systemd.mask=containerd.service"
    " systemd.mask=apparmor.service systemd.mask=systemd-udev-trigger.service"
)


@functools.cache
def guest_image() -> list[str]:
    """The kernel, the initramfs and the shared disk. The first call may need the host's network."""
    return Host().run(HERE / "../vm/image/build", Path(os.environ["CARGO_TARGET_DIR"], "vm"), timeout=3600).out.splitlines()


def tsc_khz() -> int:
    """An emulated processor reads the host's TSC. With a wrong rate, the guest falls back to a slow clock."""
    bogomips = re.findall(r"^bogomips\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    # On other architectures, QEMU counts nanoseconds.
    return round(float(bogomips[0]) * 500) if bogomips else 1_000_000


@functools.cache
def programs_disk(directory: Path) -> Path:
    agent, disk = directory / "vm-agent", directory / "programs"
    agent.write_text(AGENT)
    agent.chmod(0o755)
    files = [f"{os.environ['FORESTAY_BIN']}/{name}=forestay/bin/{name}" for name in ("forestay", "stay")]
    files += [f"{agent}=vm-agent", f"{HERE}/../../deploy=forestay/deploy", f"{directory}/images.tar=forestay/images.tar"]
    Host().run("truncate", "--size=1G", disk)
    Host().run(HERE / "../vm/image/programs", disk, *files)
    return disk


class VirtualMachine(Machine):
    slowness = 8
    memory_mib = 1536
    cache: subprocess.Popen[bytes]

    def execute(self, script: str) -> Result:
        line = (
            f"cd /opt/forestay; HOME=/root sh -ec {shlex.quote(script)} </dev/null 2>/run/errors.$$;"
            " printf '\\000%s\\000' $?; cat /run/errors.$$; exit\n"
        )
        with socket.create_connection((self.address, SHELL_PORT), timeout=900) as shell:
            shell.sendall(line.encode())
            parts = shell.makefile(errors="replace").read().rsplit("\0", 2)
        assert len(parts) == 3, f"{self.name} closed the connection during `{script}`"
        return Result(int(parts[1]), parts[0], parts[2])

    def start_cache(self) -> str:
        """Serves the disk through a write cache that only the guest's flushes empty. Returns its address."""
        path = self.disk.with_suffix(".socket")
        path.unlink(missing_ok=True)
        self.cache = subprocess.Popen([*NBDKIT.split(), f"--unix={path}", f"file={self.disk}"], stdin=subprocess.DEVNULL)
        eventually(path.exists)
        return f"nbd:unix:{path}"

    def boot(self) -> None:
        self.start_booting()
        self.await_boot()

    def start_booting(self) -> None:
        self.provide_disk()
        kernel, initramfs, shared = guest_image()
        ip(f"tuntap add {self.name} mode tap", f"link set {self.name} up master switch")
        identity = f"machine.name={self.name} machine.address={self.address} machine.router={ROUTER}"
        argv = [
            "setpriv",
            "--pdeathsig",
            "KILL",
            *QEMU.split(),
            "-m",
            str(self.memory_mib),
            "-kernel",
            kernel,
            "-initrd",
            initramfs,
        ]
        argv += ["-append", f"{KERNEL_PARAMETERS} tsc_early_khz={tsc_khz()} {identity}"]
        argv += ["-device", "virtio-rng-pci", "-serial", "stdio"]
        argv += ["-nic", f"tap,ifname={self.name},script=no,downscript=no,model=virtio-net-pci,mac={self.mac}"]
        for drive in (f"{shared},readonly=on", f"{programs_disk(self.directory)},readonly=on", self.start_cache()):
            argv += ["-drive", f"if=virtio,format=raw,file={drive}"]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def await_boot(self) -> None:
        # The image has Docker, and emulated machines pause for longer than the default election timeout.
        config = "runtime: builtin\nstore-election-timeout: 3s"
        # Otherwise a full disk keeps pods away for five minutes after its repair.
        config += "\neviction-pressure-transition-period: 5s"
        write = f"mkdir -p /etc/forestay; cd /etc/forestay; [ -s config.yaml ] || echo '{config}' >config.yaml; sync"
        eventually(lambda: self.run(write), timeout=600)

    def cut_power(self) -> None:
        assert self.process
        for process in (self.process, self.cache):
            process.kill()
            process.wait()
        self.process = None
        ip(f"link delete {self.name}")

    def reboot(self) -> None:
        assert self.process
        with suppress(AssertionError, OSError):
            self.run("systemctl reboot")
        self.process.wait(timeout=600)
        self.cut_power()
        self.power_on()


def power_on_together(guests: Sequence[VirtualMachine]) -> None:
    for guest in guests:
        guest.start_booting()
    for guest in guests:
        guest.await_boot()


def run_together(machines: Sequence[Machine], script: str) -> list[Result]:
    with ThreadPoolExecutor() as threads:
        return list(threads.map(lambda machine: machine.run(script), machines))
