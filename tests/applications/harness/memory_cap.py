"""A cgroup on a test machine that limits the memory of Forestay and its children, as `MemoryMax` does for a service."""

from pathlib import Path

from .machine import Machine

IS_V2 = Path("/sys/fs/cgroup/cgroup.controllers").exists()
ROOT = "sys/fs/cgroup" if IS_V2 else "sys/fs/cgroup/memory"
# A shell command that moves the shell into the cgroup, if there is one. The shell exits if that fails.
JOIN = f"[ ! -d /{ROOT}/capped ] || echo 0 >/{ROOT}/capped/cgroup.procs || exit"


def create(machine: Machine, mebibytes: int) -> None:
    """Takes effect at the next start."""
    directory = machine.init / "root" / ROOT / "capped"
    directory.mkdir()
    (directory / ("memory.max" if IS_V2 else "memory.limit_in_bytes")).write_text(f"{mebibytes}M")
    if (swap := directory / ("memory.swap.max" if IS_V2 else "memory.swappiness")).exists():
        swap.write_text("0")


def oom_kills(machine: Machine) -> int:
    events = machine.init / "root" / ROOT / "capped" / ("memory.events" if IS_V2 else "memory.oom_control")
    return int(dict(line.split() for line in events.read_text().splitlines())["oom_kill"])
