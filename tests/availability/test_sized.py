"""A StatefulSet's volume becomes sized, and keeps its files through a restore and an undo."""

from collections.abc import Iterator

import pytest
from machines import HERE
from website import Site

CLAIM = "data-ledger-0"
CONVERT = f"stay volume move {CLAIM} --to-class sized --yes"
BACKUP = "/var/lib/backup"
# A namespace machine's devices would outlast it. These are removed when their last user exits.
RELEASE_DEVICES = r"""
    for device in $(find /var/lib/forestay -xdev -path '*/volumes/*' -type f -size +15M -exec losetup -nO NAME -j {} \;); do
        dmsetup remove --deferred "forestay-${device#/dev/}" || true
        losetup --detach "$device"
    done"""


@pytest.fixture
def single(one_machine: Site) -> Iterator[Site]:
    yield one_machine
    one_machine.desk.run(RELEASE_DEVICES)


def in_volume(site: Site, script: str) -> str:
    return site.until(lambda: site.desk.run(f"stay exec ledger-0 -- sh -ec 'cd /data; {script}'")).out


def scale(site: Site, replicas: int) -> None:
    site.desk.run(f"stay scale statefulset/ledger --replicas {replicas}")
    site.until(lambda: len(site.nodes_of("ledger")) == replicas)


def assert_sized_with(site: Site, checksum: str) -> None:
    assert in_volume(site, "md5sum kept") == checksum
    assert "No space left" in in_volume(site, "head -c 120000000 /dev/zero | cat 2>&1 >large || true; rm large")


def test_sized_volume_keeps_its_files(single: Site) -> None:
    site, run = single, single.desk.run
    checksum = in_volume(site, "dd if=/dev/urandom of=kept bs=1M count=2; md5sum kept")

    in_volume(site, "dd if=/dev/zero of=large bs=1M count=120")
    before = site.containers()
    assert "do not fit" in run(CONVERT, check=False).text
    assert site.containers() == before

    in_volume(site, "rm large")
    run(CONVERT)
    site.await_answers("ledger")
    assert site.until(lambda: site.client.lost_records() == [])
    assert_sized_with(site, checksum)
    assert "already sized" in run(CONVERT).out
    site.apply((HERE / "site.yaml").read_text())

    output = run(f"forestay backup --backup-claims --to {BACKUP}").text
    has_snapshots = run("dmsetup targets | grep -q snapshot", check=False).code == 0
    assert ("not consistent" not in output) == has_snapshots, output
    in_volume(site, "echo changed >kept")
    scale(site, 0)
    # The node may still be unmounting the pod's volume.
    site.until(lambda: run(f"forestay restore --from {BACKUP} --claims default/{CLAIM} --overwrite"))
    scale(site, 1)
    assert_sized_with(site, checksum)

    scale(site, 0)
    run(f"stay delete pvc {CLAIM}")
    site.until(lambda: not site.get("pv")["items"])
    run(f"stay undo pvc/{CLAIM} --yes")
    scale(site, 1)
    assert_sized_with(site, checksum)
    assert [volume["spec"]["storageClassName"] for volume in site.get("pv")["items"]] == ["sized"]
