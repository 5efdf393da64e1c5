"""Conditions that resemble a dead machine, but must not cause evictions."""

import os
import re
from contextlib import ExitStack

from harness import consistently
from test_faults import SINGLE_GAP


def test_overload_elections_and_lost_quorum_evict_nothing(site):
    def pods():
        return {pod["metadata"]["uid"]: pod["metadata"].get("deletionTimestamp") for pod in site.get("pods")["items"]}

    def pause(*machines):
        """Stops the Forestay processes for longer than a dead machine's pods would last."""
        for machine in machines:
            machine.run("pkill -STOP --oldest --full '^[^ ]*forestay up'")
        consistently(lambda: site.client.fetch("web", address=site.desk.address), 25)
        for machine in machines:
            machine.run("pkill -CONT --oldest --full '^[^ ]*forestay up'")
        site.settle()

    before = pods()
    for machine in site.machines.values():
        machine.run(f"for _ in $(seq {2 * os.cpu_count()}); do timeout 900 sha1sum /dev/zero >/dev/null 2>&1 & done")
    with site.judging("saturated CPUs"):
        consistently(lambda: pods() == before, SINGLE_GAP)
    leader = site.machines[re.search(r"^(m\d) +leads", site.desk.run("stay status").out, re.M)[1]]
    site.desk = site.others(leader)[0]
    with site.judging("saturated CPUs, and a paused leader"):
        pause(leader)
    assert pods() == before

    addresses = {machine: [other.address for other in site.others(machine)] for machine in site.machines.values()}
    with site.judging("saturated CPUs, and no quorum"), ExitStack() as partition:
        for machine, others in addresses.items():
            partition.enter_context(machine.dropping(*others))
        consistently(lambda: site.desk.run("timeout 5 stay create namespace never", check=False).code, 45)
    site.settle()
    consistently(lambda: pods() == before, SINGLE_GAP)
    assert site.client.lost_records() == []
