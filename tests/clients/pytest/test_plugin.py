"""Runs pytest sessions with the installed plugin on a real cluster."""

import json
import time
from pathlib import Path
from xml.etree import ElementTree

import pytest
from forestay_vms import Cluster

FAILING_TESTS = """
import time
import pytest
from forestay_vms import CommandError

@pytest.mark.xfail
def test_expected_failure(vm_cluster):
    assert False

def test_faults(vm_cluster, vm_faults):
    vm_faults.clock("w1", 3600)
    assert int(vm_cluster.exec("w1", "date", "+%s")) > time.time() + 3000
    vm_faults.partition("w1")
    with pytest.raises(CommandError, match="100% packet loss"):
        vm_cluster.exec("w1", "ping", "-c1", "-W1", vm_cluster.addresses["m1"])
    vm_faults.fill_disk("w1")
    with pytest.raises(CommandError, match="No space left"):
        vm_cluster.exec("w1", "fallocate", "-l100M", "/root/probe")
    vm_faults.slow_disk("w1", iops=1, bandwidth="1M")
    vm_faults.pause("w1")
    vm_faults.clock("w2", 3600)
    vm_faults.power_cut("w2")
    pytest.fail("deliberate")
"""


def test_failed_test_keeps_logs_and_its_faults_are_undone(
    vm_cluster: Cluster, pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    artifacts = pytester.path / "artifacts"
    monkeypatch.setenv("FORESTAY_VM_ARTIFACTS", str(artifacts))
    result = pytester.runpytest_subprocess(pytester.makepyfile(FAILING_TESTS), "--junitxml=junit.xml")
    result.assert_outcomes(failed=1, xfailed=1)

    report = ElementTree.parse("junit.xml")
    assert [failure.get("message") for failure in report.iter("failure")] == ["Failed: deliberate"]
    (logs,) = (Path(element.attrib["value"]) for element in report.iterfind(".//property[@name='vm_logs']"))
    assert list(artifacts.iterdir()) == [logs]
    assert str(logs) in result.stdout.str()
    assert "forestay" in (logs / "w2.log").read_text(errors="replace")
    machines = json.loads((logs / "status.json").read_text())["machines"]
    assert {machine["name"]: machine["state"] for machine in machines} == {"m1": "running", "w1": "paused", "w2": "off"}

    for node in vm_cluster.nodes:
        assert int(vm_cluster.exec(node, "date", "+%s")) == pytest.approx(time.time(), abs=600)
        vm_cluster.exec(node, "ping", "-c1", vm_cluster.addresses["m1"])
    # This fails on a full disk, and takes 400 s on the throttled one.
    vm_cluster.exec("w1", "dd", "if=/dev/zero", "of=/root/probe", "bs=256K", "count=400", "oflag=direct", timeout=120)


def test_missing_cluster_is_an_error_with_a_remedy(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FORESTAY_VM_CLUSTER", str(pytester.path))
    result = pytester.runpytest_subprocess(pytester.makepyfile("def test_with(vm_faults): pass\ndef test_without(): pass"))
    result.assert_outcomes(errors=1, passed=1)
    assert "cluster-in-vms run -- pytest" in result.stdout.str()
