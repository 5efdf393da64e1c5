"""This build continues from data directories of 0.4. tests/cluster/tests/data/released/README.md describes them."""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from harness import Cluster, StartCluster, eventually

RELEASED = Path(__file__).parent / "../cluster/tests/data/released/482589c4"
FAKE = ("--runtime=fake", "--proxy-mode=recording")
ACME = ("--acme-accept-terms=true", "--acme-directory=https://127.0.0.1:14000/dir", "--acme-ca-file=/run/pebble.crt")


def stopped_cluster(start_cluster: StartCluster, archive: str) -> Cluster:
    cluster = start_cluster(*FAKE)
    cluster.stop(kill=True)
    cluster.run("find", cluster.data_dir, "-mindepth", "1", "-delete")
    cluster.run("tar", "-xzf", RELEASED / archive, "-C", cluster.data_dir, "--strip-components=1")
    return cluster


@contextmanager
def pebble(cluster: Cluster) -> Iterator[None]:
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=pebble -addext subjectAltName=IP:127.0.0.1"
    cluster.run(*request.split(), "-out", "/run/pebble.crt", "-keyout", "/run/pebble.key")
    config = {"listenAddress": "127.0.0.1:14000", "certificate": "/run/pebble.crt", "privateKey": "/run/pebble.key"}
    cluster.run("tee", "/run/pebble.json", stdin=json.dumps({"pebble": config}))
    environment = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_VA_ALWAYS_VALID": "1", "PEBBLE_WFE_NONCEREJECT": "0"}
    with cluster.spawn("pebble", "-config", "/run/pebble.json", env=environment):
        eventually(lambda: cluster.run("curl", "-sf", "--cacert", "/run/pebble.crt", "https://127.0.0.1:14000/dir"))
        yield


def test_node_keeps_its_site_local_ca_and_deleted_pods(start_cluster: StartCluster, tmp_path: Path) -> None:
    cluster = stopped_cluster(start_cluster, "node-data-dir.tar.gz")
    # The PersistentVolume has this path.
    cluster.run("mount", "--mkdir", "--bind", cluster.data_dir, "/var/lib/forestay")
    cluster.data_dir = Path("/var/lib/forestay")
    cluster.start("--deleted-pod-retention=87600h")
    eventually(lambda: cluster.stay("image", "import", os.environ["APPLICATIONS_IMAGES"]))
    eventually(lambda: "last-words" in cluster.stay("logs", "gone").out)
    ca = tmp_path / "ca.crt"
    ca.write_text(cluster.stay("get", "-n", "kube-public", "configmap/forestay-local-ca", "-ojson").json()["data"]["ca.crt"])
    assert "Forestay local CA 1798828081" in cluster.run("openssl", "x509", "-noout", "-subject", "-in", ca).out
    cluster.add_host("shop.internal", cluster.address)
    eventually(lambda: "stored-by-0.4" in cluster.run("curl", "-sSf", "-m10", "--cacert", ca, "https://shop.internal/").out)
    assert [pod["metadata"]["uid"] for pod in cluster.items("pods")] == ["efb14115-23c1-4e92-b31b-7e994c1301cc"]


@pytest.mark.long
def test_master_keeps_its_operation_notifications_and_acme_account(start_cluster: StartCluster) -> None:
    cluster = stopped_cluster(start_cluster, "operation-data-dir.tar.gz")
    with pebble(cluster):
        cluster.start(*ACME)
        eventually(lambda: "Operation: CA rotation" in cluster.stay("status", check=False).out)
        assert "127.0.0.1:14001" in cluster.stay("notify", "status", check=False).out
        # A new Pebble has no accounts, so this error shows that the order used the stored one.
        cluster.kubectl("create", "ingress", "second", "--rule=second.example.com/=web:80")
        eventually(lambda: cluster.log_tail("accountDoesNotExist"))
        cluster.stay("delete", "node", "offline")
        eventually(lambda: "Operation:" not in cluster.stay("status", check=False).out)
