"""Faults of a replicated volume. Each scenario starts with two current copies, and repairs what it broke."""

import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

from database import TIMEOUT, Database
from harness import consistently, eventually

# Longer than a takeover takes.
TAKEOVER_SECONDS = 25
FAIL_DISK = """
    set -- $(dmsetup table | grep -m 1 '^forestay-loop[0-9]*:' | tr : ' ')
    dmsetup reload $1 --table "0 $3 error"; dmsetup resume --nolockfs $1
    echo "dmsetup table $1 | grep -q error || exit 0; dmsetup reload $1 --table '0 $3 linear $5:$6 0'; dmsetup resume $1"
"""
DAMAGE_LAST_BLOCK = """
    minor=$(dmsetup info --columns --noheadings --options minor --select 'name =~ ^forestay-loop[0-9]+$')
    last=$(($(cat /sys/block/drbd*/size) / 8 - 1))
    dd if=/dev/urandom of=/dev/dm-$minor bs=4K seek=$last count=1 oflag=direct conv=nocreat,fsync"""
SCENARIOS: dict[str, Callable[["Faults"], None]] = {}


def scenario(function: Callable[["Faults"], None]) -> Callable[["Faults"], None]:
    SCENARIOS[function.__name__] = function
    return function


class Faults:
    def __init__(self, database: Database) -> None:
        self.database, self.cluster = database, database.cluster
        self.primary, self.secondary = database.await_pair()
        (self.third,) = self.cluster.others(self.primary, self.secondary)
        # Seconds from each survivable fault to the next commit.
        self.gaps: list[float] = []

    @contextmanager
    def surviving(self, fault: AbstractContextManager[None]) -> Iterator[None]:
        """The database must commit again while the fault lasts."""
        start = time.time()
        with fault:
            self.gaps.append(self.database.await_commit() - start)
            yield

    def survive(self, fault: AbstractContextManager[None]) -> None:
        with self.surviving(fault):
            pass

    @contextmanager
    def failed_disk(self, name: str) -> Iterator[None]:
        guest = self.cluster.guests[name]
        repair = guest.run(FAIL_DISK).out
        eventually(lambda: guest.run("! grep ds:UpToDate/ /proc/drbd"))
        yield
        guest.run(repair, check=False)

    @contextmanager
    def full_disk(self, name: str) -> Iterator[None]:
        guest, path = self.cluster.guests[name], "/var/lib/forestay/filler"
        assert "No space left" in guest.run(f"fallocate --length 1T {path}", check=False).text
        eventually(lambda: self.has_disk_pressure(name), TIMEOUT)
        yield
        guest.run(f"rm {path}")
        eventually(lambda: not self.has_disk_pressure(name), TIMEOUT)

    def has_disk_pressure(self, name: str) -> bool:
        return any(taint["key"].endswith("disk-pressure") for taint in self.cluster.get(f"node {name}")["spec"].get("taints", []))

    def expect_no_takeover(self) -> None:
        consistently(lambda: self.database.record()["owner"] == self.primary, TAKEOVER_SECONDS)

    def await_takeover(self) -> None:
        eventually(lambda: self.database.record()["owner"] == self.secondary, TIMEOUT)

    def start_resync(self) -> None:
        with self.surviving(self.cluster.isolated(self.secondary)):
            self.database.query("COPY (SELECT repeat('x', 1000000) FROM generate_series(1, 24)) TO PROGRAM 'cat >filler; sync'")
        self.cluster.guests[self.primary].run("timeout 300 sh -c 'until grep -q SyncSource /proc/drbd; do sleep 0.1; done'")

    @scenario
    def power_cut_of_the_primary(self) -> None:
        self.survive(self.cluster.powered_off(self.primary))

    @scenario
    def power_cut_of_the_secondary(self) -> None:
        self.survive(self.cluster.powered_off(self.secondary))

    @scenario
    def power_cut_of_the_third_machine(self) -> None:
        self.survive(self.cluster.powered_off(self.third))

    @scenario
    def power_cut_of_both_copies(self) -> None:
        self.cluster.cut_power(self.primary, self.secondary)
        self.cluster.power_on(self.secondary, self.primary)

    @scenario
    def power_cut_of_all_machines(self) -> None:
        self.cluster.cut_power(*self.cluster.guests)
        self.cluster.power_on(*self.cluster.guests)

    @scenario
    def partition_of_the_primary(self) -> None:
        with self.surviving(self.cluster.isolated(self.primary)):
            self.await_takeover()

    @scenario
    def partition_of_the_secondary(self) -> None:
        self.survive(self.cluster.isolated(self.secondary))

    @scenario
    def partition_between_the_copies(self) -> None:
        self.survive(self.cluster.guests[self.primary].dropping(self.cluster.guests[self.secondary].address))

    @scenario
    def pause_of_the_primary(self) -> None:
        self.survive(self.cluster.paused(self.primary))

    @scenario
    def pause_of_the_secondary(self) -> None:
        self.survive(self.cluster.paused(self.secondary))

    @scenario
    def failed_disk_of_the_primary(self) -> None:
        with self.failed_disk(self.primary):
            self.await_takeover()
            self.database.await_commit()

    @scenario
    def full_disk_of_the_primary(self) -> None:
        with self.full_disk(self.primary):
            self.await_takeover()
            self.database.await_commit()

    @scenario
    def full_disk_of_the_secondary(self) -> None:
        self.survive(self.full_disk(self.secondary))

    @scenario
    def pause_after_a_failed_disk_of_the_secondary(self) -> None:
        """The kernel calls no fencing handler for a failed disk, so a compare-and-swap there would let the stale copy win."""
        self.survive(self.failed_disk(self.secondary))
        with self.cluster.paused(self.primary):
            self.expect_no_takeover()

    @scenario
    def power_cut_of_the_source_of_a_resync(self) -> None:
        self.start_resync()
        with self.cluster.powered_off(self.primary):
            self.expect_no_takeover()

    @scenario
    def power_cut_of_the_target_of_a_resync(self) -> None:
        """Depending on timing, the target loses blocks that no bitmap lists. The damaged block is always one of them."""
        self.cluster.guests[self.secondary].run(DAMAGE_LAST_BLOCK)
        self.start_resync()
        self.survive(self.cluster.powered_off(self.secondary))

    @scenario
    def power_cut_during_a_failover(self) -> None:
        with self.cluster.isolated(self.primary):
            self.await_takeover()
            self.cluster.cut_power(self.secondary)
        self.cluster.power_on(self.secondary)


def run_scenario(database: Database, name: str) -> None:
    faults = Faults(database)
    database.await_commit()
    clock = time.strftime("%T")
    SCENARIOS[name](faults)
    database.await_pair()
    database.await_commit()
    lost, gaps = database.lost_commits(), [round(gap, 1) for gap in faults.gaps]
    print(f"{clock} {name} (primary {faults.primary}): {len(lost)} of {len(database.commits)} commits lost; gaps in s: {gaps}")
    assert lost == []
    assert database.differing_kib() == 0, f"the copies differ after {name}"
