"""The judge: each machine in turn fails or is maintained, while a client counts failed requests and lost records."""

import math
import re
import time
from contextlib import ExitStack
from datetime import datetime

import pytest
from harness import consistently
from website import VIRTUAL_ADDRESS, WORKLOADS

# Seconds without a response, for a site with replicas on other machines and for a single replica.
REPLICATED_GAP = 5
SINGLE_GAP = 30


def check_gaps(scores, limits, slowness):
    for workload, limit in limits.items():
        result = scores[workload]
        late = [failure for failure in result.failures if failure[0] > limit * slowness]
        assert (result.gap <= limit * slowness, late) == (True, []), f"{workload}: {result}"


def limits_without(site, machine):
    limits = {"web": REPLICATED_GAP, "solo": SINGLE_GAP if machine.name in site.nodes_of("solo") else REPLICATED_GAP}
    return limits if machine.name in site.nodes_of("ledger") else limits | {"ledger": REPLICATED_GAP}


def check_return(site, event, action):
    with site.judging(event) as scores:
        action()
        site.settle()
    assert scores["web"].failures == []
    assert site.client.lost_records() == []


def cut_power(site, machine, slowness):
    site.place_solo(machine)
    limits = limits_without(site, machine)
    predicted = site.predict_loss(machine)
    before = {workload: set(site.nodes_of(workload)) for workload in WORKLOADS}
    with site.judging(f"power cut of {machine.name}") as scores:
        machine.cut_power()
        site.await_answers(*limits)
    check_gaps(scores, limits, slowness)
    site.until(lambda: site.desk.run(f"stay --server https://{VIRTUAL_ADDRESS}:6443 get nodes"))

    def outcome(workload):
        if not site.client.serves(workload, 0):
            return "down"
        return "interrupted" if scores[workload].gap > max(scores["web"].gap * 1.5, REPLICATED_GAP) else "up"

    assert predicted == {workload: outcome(workload) for workload in WORKLOADS}
    assert set(site.nodes_of("ledger")) == before["ledger"]
    check_return(site, f"return of {machine.name}", machine.power_on)


def test_one_power_cut_and_one_move(site):
    """The sample for continuous integration, whose machines are too varied for the time targets."""
    cut_power(site, next(site.each_machine()), 3 * site.slowness)
    site.desk.run("stay volume move data-ledger-0 --to-node m3 --yes")
    site.await_answers("ledger")
    assert site.nodes_of("ledger") == ["m3"]
    assert site.client.lost_records() == []


def test_power_cuts(site):
    for machine in site.each_machine():
        cut_power(site, machine, site.slowness)


@pytest.mark.parametrize("direction", ["both", "inbound"])
def test_partitions(site, direction):
    for machine in site.each_machine():
        site.place_solo(machine)
        limits, own = limits_without(site, machine), site.networks(machine)
        site.until(lambda: site.healthy() == set(site.machines))
        with ExitStack() as partition:
            with site.judging(f"partition of {machine.name} ({direction})") as scores:
                partition.enter_context(machine.dropping(*site.networks(*site.others(machine))))
                for other in site.others(machine) if direction == "both" else []:
                    partition.enter_context(other.dropping(*own))
                site.until(lambda name=machine.name: set(site.nodes_of("solo")) - {name})
                site.await_answers(*limits)
            # The holder still answers ARP, so it must first notice that it is isolated.
            check_gaps(scores, {workload: limit + REPLICATED_GAP for workload, limit in limits.items()}, site.slowness)
            site.until(lambda name=machine.name: site.healthy() == set(site.machines) - {name})
            check_return(site, f"end of the partition of {machine.name}", partition.close)


def test_broken_links(site):
    """The holder cannot hear one other machine, which has the single replica. The third machine reaches both."""
    for _ in site.machines:
        holder = site.holder()
        silent, site.desk = site.others(holder)
        site.place_solo(silent)
        before = site.containers()
        with site.judging(f"{holder.name} cannot hear {silent.name}") as scores, holder.dropping(*site.networks(silent)):
            site.await_answers(*WORKLOADS)
            consistently(lambda before=before: site.containers() == before, SINGLE_GAP)
        check_gaps(scores, dict.fromkeys(WORKLOADS, 2 * REPLICATED_GAP), site.slowness)
        site.settle()
    assert site.client.lost_records() == []


def test_reboots(site):
    for machine in site.each_machine():
        check_return(
            site, f"drain and reboot of {machine.name}", lambda machine=machine: site.follow("Reboot a machine", machine)
        )


def test_replacements(site):
    """Each machine is destroyed with its disk. Only records that are newer than the volume's stated copy may be lost."""
    for machine in site.each_machine():
        has_volume = site.nodes_of("ledger") == [machine.name]
        site.until(lambda: not re.search("^warning: .*data-ledger-0", site.doctor(), re.M))
        copied_at = math.inf
        limits = limits_without(site, machine)
        with site.judging(f"replacement of {machine.name}") as scores:
            machine.cut_power()
            destroyed_at = time.time()
            machine.disk.unlink()
            site.until(lambda name=machine.name: "NotReady" in site.desk.run(f"stay get node {name}").out)
            if has_volume:
                stated = re.search(r"\d{4}-\d\d-\d\d.\d\d:\d\d:\d\d", site.follow_doctor("forestay restore"))
                copied_at = datetime.fromisoformat(f"{stated[0]}Z").timestamp()
            machine.power_on()
            site.follow("Replace a lost machine", machine)
            site.settle()
        check_gaps(scores, limits, site.slowness)
        lost = site.client.lost_records()
        print(f"{len(lost)} records were lost")
        assert all(record.end >= copied_at and record.start <= destroyed_at for record in lost)
        for record in lost:
            site.client.requests.remove(record)
        # The new machine has the imported images.
        site.place_solo(machine)


def test_removal(site):
    weak_points = site.doctor()
    assert "deployment/solo" in weak_points
    assert "statefulset/ledger" in weak_points
    assert "deployment/web" not in weak_points
    machine, site.desk = site.machines["m1"], site.machines["m2"]
    with site.judging("removal of m1") as scores:
        site.follow("Remove a machine", machine)
        machine.cut_power()
        site.await_answers(*WORKLOADS)
    assert scores["web"].failures == []
    assert site.client.lost_records() == []
    assert "m1" not in site.desk.run("forestay members").out
