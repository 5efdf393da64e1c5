"""An undo restores what the user expects, or says what it cannot restore."""

import hashlib
import io
import json
import os
import re
import tarfile
from pathlib import Path

import pytest
from harness import Namespace, Shop, eventually
from test_atomic import config_map, release, workload

WAIT = ("--wait", "--stable-for=0s")


def wait_for_mode(ns: Namespace, mode: str) -> None:
    eventually(lambda: len(ns.items("pods")) == 1 and f"MODE={mode}" in ns.exec("deploy/app", "env").out)


def deploy_database(ns: Namespace) -> None:
    database = workload("StatefulSet", volumeMounts=[{"name": "data", "mountPath": "/data"}])
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Mi"}}}
    database["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": spec}]
    release(ns, [database], *WAIT)


def run_printed(ns: Namespace, text: str) -> None:
    ns.cluster.run("sh", "-c", re.findall("run: (.*)", text)[0])


def import_image(ns: Namespace, path: Path, tag: str, mode: str) -> None:
    with tarfile.open(os.environ["APPLICATIONS_IMAGES"]) as source, tarfile.open(path, "w") as target:

        def read(name: str) -> bytes:
            member = source.extractfile(name)
            assert member
            return member.read()

        [image] = [image for image in json.loads(read("manifest.json")) if "busybox:1" in image["RepoTags"]]
        config = json.loads(read(image["Config"]))
        config["config"].setdefault("Env", []).append(f"MODE={mode}")
        encoded = json.dumps(config).encode()
        image |= {"Config": hashlib.sha256(encoded).hexdigest() + ".json", "RepoTags": [tag]}
        files = {name: read(name) for name in image["Layers"]}
        for name, content in (files | {image["Config"]: encoded, "manifest.json": json.dumps([image]).encode()}).items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            target.addfile(entry, io.BytesIO(content))
    ns.cluster.stay("image", "import", path)


@pytest.mark.parametrize("is_atomic", [True, False])
def test_restart_is_undone_with_its_configuration(ns: Namespace, is_atomic: bool) -> None:
    app = workload("Deployment", envFrom=[{"configMapRef": {"name": "settings"}}])
    release(ns, [config_map("settings", MODE="good"), config_map("other", key="old"), app], *WAIT)
    changed = [config_map("settings", MODE="bad"), config_map("other", key="new")]
    if is_atomic:
        release(ns, [*changed, app], *WAIT)
    else:
        for one in changed:
            ns.apply(one)
        ns.kubectl("rollout", "restart", "deployment/app")
    wait_for_mode(ns, "bad")
    ns.stay("undo", "deployment/app", "--yes", *WAIT)
    wait_for_mode(ns, "good")
    assert ns.get("configmap/other")["data"]["key"] == ("old" if is_atomic else "new")


@pytest.mark.long
def test_restart_is_undone_with_its_helm_upgrade(shop: Shop) -> None:
    shop.upgrade("--set", "web.greeting=wrong")
    shop.ns.stay("undo", "deployment/web", "--yes", *WAIT)
    assert [one["status"] for one in shop.ns.helm("history", "shop", "-o", "json").json()] == ["deployed"]
    eventually(lambda: "welcome" in shop.page())


@pytest.mark.long
def test_moved_tag_fails_the_undo_and_offers_the_previous_image(ns: Namespace, tmp_path: Path) -> None:
    tag = f"moved:{ns.name}"
    import_image(ns, tmp_path / "good.tar", tag, "good")
    release(ns, [workload("Deployment", image=tag)], *WAIT)
    import_image(ns, tmp_path / "bad.tar", tag, "bad")
    ns.stay("rollout", "restart", "deployment/app")
    eventually(lambda: "has moved" in ns.stay("undo", "deployment/app", "--dry-run").out)
    wait_for_mode(ns, "bad")
    eventually(lambda: "app" in ns.stay("logs", "--deleted").out)
    result = ns.stay("undo", "deployment/app", "--yes", check=False)
    assert result.code == 1
    run_printed(ns, result.err)
    wait_for_mode(ns, "good")


def test_purged_files_make_the_undo_partial(ns: Namespace) -> None:
    deploy_database(ns)
    ns.stay("delete", "namespace", ns.name)
    [(node, directory)] = eventually(lambda: re.findall(rf"(\S+) +({ns.name}_\S+) .*Deleted", ns.stay("volume", "list").out))
    assert "gets its files back from node" in ns.stay("undo", f"namespace/{ns.name}", "--dry-run").out
    eventually(lambda: ns.stay("volume", "purge", directory, "--node", node, "--delete-files"))
    result = ns.stay("undo", f"namespace/{ns.name}", "--yes", check=False)
    assert result.code == 1
    assert "its files are gone" in result.out


@pytest.mark.long
def test_redeployment_shows_the_earlier_files_only_to_administrators(ns: Namespace) -> None:
    deploy_database(ns)
    ns.exec("app-0", "touch", "/data/rows")
    ns.stay("delete", "namespace", ns.name)
    ns.stay("create", "namespace", ns.name)
    ns.stay("create", "rolebinding", "tenant", "--clusterrole=cluster-admin", "--user=tenant")
    deploy_database(ns)
    undos = [("undo", name, "--dry-run") for name in ("pvc/data-app-0", f"namespace/{ns.name}")]
    for question in [("why",), ("why", "statefulset/app"), *undos]:
        assert "its files" not in ns.stay(*question, "--as=tenant", check=False).text
        answer = ns.stay(*question, check=False).text
        assert re.search(r"keeps its files until \d{4}-", answer)
    run_printed(ns, answer)
    eventually(lambda: "rows" in ns.exec("app-0", "ls", "/data").out)
    assert "keeps its files" not in ns.stay("why", "statefulset/app", check=False).text
