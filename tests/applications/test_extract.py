"""`forestay extract`: single objects from backups."""

import base64
import shutil
import socket
from pathlib import Path

import pytest
import yaml
from harness import Cluster, Namespace, Shop, eventually

RELEASED = Path(__file__).parent / "../cluster/tests/data/released"


def test_deleted_objects_are_restored_from_a_backup(ns: Namespace, tmp_path: Path) -> None:
    ns.stay("create", "secret", "generic", "login", "--from-literal=word=hunter22")
    ns.stay("create", "service", "clusterip", "web", "--tcp=80")
    ns.stay("create", "job", "once", "--image=busybox:1", "--", "true")
    ns.cluster.forestay("backup", "--data-dir", ns.cluster.data_dir, "--to", tmp_path / "first")
    objects = ("secret/login", "svc/web", "jobs.batch/once")
    ns.stay("delete", *objects)
    extract = ("extract", "--from", str(tmp_path), "--to-time=now", "-n", ns.name)
    ns.stay("apply", "-f", "-", stdin=ns.cluster.forestay(*extract, *objects).out)
    assert base64.b64decode(ns.get("secret/login")["data"]["word"]) == b"hunter22"
    missing = ns.cluster.forestay(*extract, "svc/web", "secret/log", check=False)
    assert (missing.code, missing.out) == (1, "") and "other secrets: login" in missing.err


@pytest.mark.long
def test_helm_upgrades_a_release_with_restored_objects(shop: Shop, tmp_path: Path) -> None:
    ns, password, objects = shop.ns, shop.password(), ("secret/db", "configmap/web")
    ns.cluster.forestay("backup", "--data-dir", ns.cluster.data_dir, "--to", tmp_path / "first")
    ns.stay("delete", *objects)
    manifests = ns.cluster.forestay("extract", "--from", tmp_path / "first", "-n", ns.name, *objects).out
    ns.stay("apply", "--server-side", "--field-manager=helm", "-f", "-", stdin=manifests)
    shop.upgrade("--set", "web.greeting=restored")
    assert shop.password() == password
    shop.sql("select 1")


@pytest.mark.parametrize("version", ["386a39a", "076877c", "a0c5696f", "482589c4"])
def test_backups_of_released_versions_can_be_read(cluster: Cluster, tmp_path: Path, version: str) -> None:
    cluster.run("tar", "-xzf", RELEASED / version / "cluster-backup.tar.gz", "-C", tmp_path)
    rows = [line.split() for line in (RELEASED / version / "objects.txt").read_text().splitlines()]
    wanted = [row[0] + row[1].removeprefix("shop") for row in rows if row[1].startswith("shop/")]
    found = list(yaml.safe_load_all(cluster.forestay("extract", "--from", tmp_path / "backup", "-n", "shop", *wanted).out))
    assert [f"{one['kind']}/{one['metadata']['name']}" for one in found] == wanted
    assert all(one["data"] for one in found if one["kind"] == "Secret")
    assert not any("ownerReferences" in one["metadata"] for one in found)


def test_object_is_extracted_from_s3(cluster: Cluster, tmp_path: Path) -> None:
    name = "bucket/2026-12-30T232400Z_m1_3772c2ae_manual33e4"
    (tmp_path / "bucket").mkdir()
    shutil.copy(RELEASED / "a0c5696f/s3-backup", tmp_path / name)
    key = base64.b64encode(b"0123456789abcdef" * 2).decode()
    env = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "FORESTAY_BACKUP_KEY": key}
    with cluster.spawn("busybox", "httpd", "-f", "-p", "127.0.0.9:9000", "-h", tmp_path):
        eventually(lambda: socket.create_connection(("127.0.0.9", 9000))).close()
        found = cluster.forestay("extract", "pod/db", "--s3-endpoint=http://127.0.0.9:9000", f"--from=s3://{name}", env=env)
    assert yaml.safe_load(found.out)["metadata"]["name"] == "db"
