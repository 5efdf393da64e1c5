"""Each machine loses power in each phase of a volume move, while the client adds records."""

import itertools
import json

from machines import Machine
from website import Site

CLAIM = "data-ledger-0"
PHASES = ("Copying", "Stopping", "CopyingChanges", "Switching")
# The large file prolongs both copies, and the small ones the second.
FILL = "dd if=/dev/urandom of=large bs=1M count=64; for n in $(seq 1000); do echo $n >small-$n; done"
CHECKSUM = "cat large small-* | md5sum"


def in_volume(site: Site, script: str) -> str:
    return site.until(lambda: site.desk.run(f"stay exec ledger-0 -- sh -ec 'cd /data; {script}'")).out


def roles(site: Site) -> dict[str, Machine]:
    source = site.machines[site.nodes_of("ledger")[0]]
    target, third = site.others(source)
    return {"source": source, "target": target, "third": third}


def move_until(site: Site, volume: str, target: Machine, phase: str) -> None:
    """Starts a move, and returns when a watch shows the phase. A short phase may end before the caller acts."""
    site.desk.run(rf"""
        rm -f /run/phases
        mkfifo /run/phases
        stay get pv {volume} --watch -o json >/run/phases 2>/dev/null &
        watcher=$!
        exec 3</run/phases
        read -r first <&3
        stay volume move {CLAIM} --to-node {target.name} --yes >/run/move.log 2>&1 &
        mover=$!
        trap 'kill $watcher $mover || true; cat /run/move.log' EXIT
        timeout {60 * site.slowness} grep -qE 'phase\W+{phase}\W' <&3""")


def await_end(site: Site, volume: str) -> str:
    def outcome() -> str:
        record = json.loads(site.get(f"pv {volume}")["metadata"]["annotations"]["forestay.dev/volume-move"])
        assert record["phase"] in ("Succeeded", "Failed"), record
        return f"{record['phase']} {record['error']}".strip()

    return site.until(outcome)


def test_power_cuts_during_moves(site: Site) -> None:
    volume = site.get(f"pvc {CLAIM}")["spec"]["volumeName"]
    checksum = in_volume(site, f"{FILL}; {CHECKSUM}")
    roles(site)["source"].run("sync --file-system /var/lib")

    # Each round repeats the move if the previous one failed.
    for phase, role in itertools.product(PHASES, ("source", "target", "third")):
        machines = roles(site)
        site.desk = site.others(machines[role])[0]
        # The second copy reads recently changed files again.
        in_volume(site, "touch large")
        move_until(site, volume, machines["target"], phase)
        machines[role].cut_power()
        machines[role].power_on()
        outcome = await_end(site, volume)
        print(f"power cut of the {role} machine in phase {phase}: {outcome}")
        assert outcome == "Succeeded" or phase != "Switching"
        site.settle()
        assert site.nodes_of("ledger") == [machines["target" if outcome == "Succeeded" else "source"].name]
        assert site.client.lost_records() == []
        assert in_volume(site, CHECKSUM) == checksum
