"""The package's pytest fixtures, and `Sandbox`. $FORESTAY_PROGRAM names the program."""

import os
import subprocess
import sys
import time
from datetime import timedelta
from pathlib import Path

import pytest
from forestay import ApiError, Client, Sandbox, SandboxError
from forestay.core.v1 import ConfigMap, Node


@pytest.mark.parametrize("_turn", [1, 2])
def test_each_test_has_a_new_cluster(forestay_client: Client, _turn: int) -> None:
    with pytest.raises(ApiError):
        forestay_client.get(ConfigMap, "settings")
    forestay_client.create(ConfigMap(metadata={"name": "settings"}))
    with Client.from_kubeconfig() as by_environment:
        assert by_environment.get(ConfigMap, "settings").metadata.name == "settings"


SUITE_WITH_KUBERNETES = """
import os
import kubernetes

kubernetes.config.load_kube_config()

def nodes():
    return len(kubernetes.client.CoreV1Api().list_node().items)

def test_with_fixture(forestay_sandbox):
    assert nodes() == 1
    kubernetes.config.load_kube_config()
    assert nodes() == 1
    assert "KUBERNETES_SERVICE_HOST" not in os.environ

def test_without_fixture():
    assert nodes() == 2
"""


def test_fixture_redirects_imported_kubernetes_package(tmp_path: Path) -> None:
    (tmp_path / "test_suite.py").write_text(SUITE_WITH_KUBERNETES)
    with Sandbox(nodes=2) as real:
        environment = {**os.environ, "KUBECONFIG": real.kubeconfig, "KUBERNETES_SERVICE_HOST": "127.0.0.1"}
        subprocess.run([sys.executable, "-m", "pytest", "--quiet"], cwd=tmp_path, env=environment, timeout=120, check=True)


def test_a_sandbox_has_its_nodes_and_leaves_nothing() -> None:
    with Sandbox(nodes=2) as sandbox, Client.from_kubeconfig(sandbox.kubeconfig) as client:
        assert [node.metadata.name for node in client.list(Node)] == ["node-1", "node-2"]
    assert not Path(sandbox.kubeconfig).parent.exists()
    sandbox.close()


def test_a_sandbox_ends_with_a_program_that_is_killed(tmp_path: Path) -> None:
    program = "import forestay, os; kept = forestay.Sandbox(); print(kept.kubeconfig, flush=True); os.kill(os.getpid(), 9)"
    # The sandbox has the same standard error, so this returns when that has ended, too.
    command, environment = [sys.executable, "-c", program], {**os.environ, "TMPDIR": str(tmp_path)}
    ended = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=False)
    assert (ended.returncode, Path(ended.stdout).parent.parent) == (-9, tmp_path)
    assert list(tmp_path.iterdir()) == []


def test_time_can_be_skipped(forestay_sandbox: Sandbox, forestay_client: Client) -> None:
    forestay_sandbox.advance(timedelta(days=30))
    created = forestay_client.create(ConfigMap(metadata={"name": "later"})).metadata.creation_timestamp
    assert round((created.seconds - time.time()) / 86400) == 30
    with pytest.raises(SandboxError, match="5 years"):
        forestay_sandbox.advance(timedelta(days=2000))


def test_a_failed_start_says_what_to_do() -> None:
    with pytest.raises(SandboxError, match="set FORESTAY_PROGRAM"):
        Sandbox(program="/no/such/forestay")
    with pytest.raises(SandboxError, match="exited with code 2"):
        Sandbox(nodes=1000)
