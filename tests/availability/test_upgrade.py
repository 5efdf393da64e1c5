"""Three machines of the previous release, from FORESTAY_OLDER, are upgraded while they serve the site."""

import os
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
from conftest import powering_off
from machines import Machine, NamespaceMachine
from machines import testbed as new_testbed
from website import Site, write_images

CURRENT = Path(os.environ["FORESTAY_BIN"])


def join(site: Site, machine: Machine, role: str) -> None:
    command = site.until(lambda: site.desk.run(f"forestay token create --for {role} --print-join-command")).out
    machine.run(command.replace("forestay", "deploy/install", 1))


@pytest.fixture
def previous_site(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    """Version 0.4 has no `up --join`, so each machine runs a master and a node. The client uses the address of m1."""
    older = os.environ.get("FORESTAY_OLDER")
    assert older, "set FORESTAY_OLDER to the directory that tests/support/build-previous prints"
    monkeypatch.setenv("FORESTAY_BIN", older)
    with new_testbed() as directory:
        write_images(directory / "images.tar", "busybox:1", "nginx:1")
        machines: list[Machine] = [NamespaceMachine(directory, number) for number in (1, 2, 3)]
        with powering_off(machines, request.node.name):
            site = Site(machines)
            for machine in machines:
                machine.power_on()
            site.desk.run("deploy/install master --init")
            for machine in site.others(site.desk):
                join(site, machine, "master")
            for machine in machines:
                join(site, machine, "node")
            site.publish()
            site.desk.run("stay scale deployment/web --replicas 3; stay rollout status deployment/web")
            with site.client.sending():
                site.settle()
                yield site


def identities(site: Site) -> tuple[set[str], set[str]]:
    return {found["metadata"]["uid"] for found in site.get("nodes,pods,pv,pvc")["items"]}, site.containers()


def versions(site: Site) -> set[str]:
    return {node["status"]["nodeInfo"]["kubeletVersion"] for node in site.get("nodes")["items"]}


def test_upgrade_fails_no_request_and_keeps_containers_and_records(previous_site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site, build = previous_site, shlex.quote(str(CURRENT / "forestay"))
    before, old_versions = identities(site), versions(site)
    with site.judging(f"upgrade from {', '.join(old_versions)}") as scores:
        site.desk.run("forestay backup --to /var/lib/before-upgrade")
        print(site.desk.run(f"stay upgrade {build} --sha256 $(sha256sum <{build} | cut -c-64)").text)
        site.until(lambda: versions(site).isdisjoint(old_versions))
        # As after the installation of the new package.
        monkeypatch.setenv("FORESTAY_BIN", str(CURRENT))
        site.settle()
        site.desk.run("forestay settings set fast-failover=true volume-copies=true")
        # The command returns before the masters restart.
        site.until(lambda: " is pending: " not in site.desk.run("forestay settings list").out)
        site.settle()
    assert {name: score.failures for name, score in scores.items() if score.failures} == {}
    assert identities(site) == before
    assert site.client.lost_records() == []

    # Only a new container shows that this build can use the old one's images and volume.
    machine = site.machines[site.nodes_of("ledger")[0]]
    machine.cut_power()
    machine.power_on()
    site.settle()
    assert site.client.lost_records() == []
