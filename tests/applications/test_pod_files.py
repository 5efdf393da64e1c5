"""What containers see of their volumes and of /etc while the sources change or fail."""

from typing import Any

import pytest
from harness import Namespace, StartCluster, eventually

UNTIL_END = "until [ -e /tmp/end ]; do sleep 0.2; done"


def container(name: str, script: str, **fields: Any) -> dict[str, Any]:
    return {"name": name, "image": "busybox:1", "command": ["sh", "-c", script], **fields}


def start_pod(ns: Namespace, volumes: dict[str, Any], init: str = "", **fields: Any) -> None:
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in volumes]
    spec = {
        "volumes": [{"name": name, **source} for name, source in volumes.items()],
        "initContainers": [container("init", init)] if init else [],
        "containers": [container("main", UNTIL_END, volumeMounts=mounts, **fields)],
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "shop"}, "spec": spec}
    ns.apply(pod)
    ns.wait_ready("pod/shop")


def read(ns: Namespace, path: str) -> str:
    return ns.exec("shop", "cat", path).out


def restart_container(ns: Namespace) -> None:
    def restarts() -> int:
        return int(ns.get("pod/shop")["status"]["containerStatuses"][0]["restartCount"])

    before = restarts()
    ns.exec("shop", "touch", "/tmp/end", check=False)
    eventually(lambda: restarts() > before)
    ns.wait_ready("pod/shop")


def test_deleted_config_map_affects_only_its_volume(ns: Namespace) -> None:
    ns.kubectl("create", "configmap", "settings", "--from-literal=color=green")
    ns.kubectl("create", "secret", "generic", "certificate", "--from-literal=serial=1")
    start_pod(ns, {"settings": {"configMap": {"name": "settings"}}, "certificate": {"secret": {"secretName": "certificate"}}})
    ns.kubectl("delete", "configmap", "settings")
    eventually(lambda: ns.items("events", "--field-selector=reason=FailedMount"))
    ns.kubectl("patch", "secret", "certificate", "-p", '{"stringData":{"serial":"2"}}')
    eventually(lambda: read(ns, "/certificate/serial") == "2")
    restart_container(ns)
    assert read(ns, "/settings/color") == "green"
    ns.kubectl("create", "configmap", "settings", "--from-literal=color=blue")
    eventually(lambda: read(ns, "/settings/color") == "blue")


@pytest.mark.long
def test_update_arrives_after_a_slow_read(start_cluster: StartCluster) -> None:
    cluster = start_cluster()
    with cluster.namespace() as ns:
        ns.kubectl("create", "configmap", "settings", "--from-literal=color=red")
        # The missing ConfigMaps lengthen a read of all sources, so that the pause falls into it.
        names = ["settings", *(f"extra{number}" for number in range(200))]
        start_pod(ns, {"all": {"projected": {"sources": [{"configMap": {"name": name, "optional": True}} for name in names]}}})
        patch = f"""kubectl -n {ns.name} patch configmap settings -p '{{"data":{{"color":"blue"}}}}'"""
        cluster.run("sh", "-c", f"{patch}; sleep 0.05; kill -STOP {cluster.pid}; sleep 6; kill -CONT {cluster.pid}")
        eventually(lambda: read(ns, "/all/color") == "blue")


def test_edits_of_resolv_conf_outlast_container_starts(ns: Namespace) -> None:
    start_pod(ns, {}, init="echo options single-request-reopen >>/etc/resolv.conf")
    restart_container(ns)
    assert "single-request-reopen" in read(ns, "/etc/resolv.conf")


def test_memory_volumes_fit_the_memory_limit(ns: Namespace) -> None:
    limits: dict[str, dict[str, str]] = {"open": {}, "small": {"sizeLimit": "16Mi"}, "large": {"sizeLimit": "1Gi"}}
    volumes = {name: {"emptyDir": {"medium": "Memory", **limit}} for name, limit in limits.items()}
    start_pod(ns, volumes, resources={"limits": {"memory": "128Mi"}})
    rows = ns.exec("shop", "df", "-m", "/open", "/small", "/large").out.splitlines()[1:]
    assert [row.split()[1] for row in rows] == ["128", "16", "128"]
