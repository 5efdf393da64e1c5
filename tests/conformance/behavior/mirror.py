"""A copy of a cluster's objects that watches keep current."""

import http.client
import json
import threading
from collections import defaultdict
from contextlib import suppress

from client import Client, read_kubeconfig
from harness import Cluster
from paths import Json

VERSIONS = {
    kind: version
    for version, kinds in {
        "v1": "Pod Service Endpoints ConfigMap Secret ServiceAccount ResourceQuota LimitRange Event ReplicationController"
        " PersistentVolumeClaim PersistentVolume Namespace Node",
        "apps/v1": "Deployment ReplicaSet StatefulSet DaemonSet ControllerRevision",
        "batch/v1": "Job",
        "policy/v1": "PodDisruptionBudget",
        "discovery.k8s.io/v1": "EndpointSlice",
    }.items()
    for kind in kinds.split()
}
# These belong to the case whose name they have, up to the first dot.
CLUSTER_SCOPED = {"PersistentVolume", "Namespace", "Node"}


def collection(kind: str, namespace: str = "") -> str:
    scope = f"/namespaces/{namespace}" if namespace and kind not in CLUSTER_SCOPED else ""
    return f"/{'apis' if '/' in VERSIONS[kind] else 'api'}/{VERSIONS[kind]}{scope}/{kind.lower().removesuffix('s')}s"


class Mirror:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.endpoint = read_kubeconfig(cluster.kubeconfig)
        self.stopped = threading.Event()
        self.kinds: dict[str, dict[str, dict[str, Json]]] = {kind: {} for kind in VERSIONS}
        for kind in VERSIONS:
            threading.Thread(target=self.follow, args=[kind], daemon=True).start()

    def objects(self, case: str, kind: str = "") -> list[Json]:
        return [item for name in ([kind] if kind else VERSIONS) for item in list(self.kinds[name].get(case, {}).values())]

    def follow(self, kind: str) -> None:
        with self.cluster.network():
            while not self.stopped.wait(0.2):
                # The server may be restarting.
                with suppress(OSError, http.client.HTTPException, ValueError):
                    self.list_and_watch(kind)

    def list_and_watch(self, kind: str) -> None:
        cases: dict[str, dict[str, Json]] = defaultdict(dict)

        def update(item: Json, is_deleted: bool) -> None:
            name = item["metadata"]["name"]
            objects = cases[item["metadata"].get("namespace") or name.split(".")[0]]
            objects[name] = item | {"kind": kind}
            if is_deleted:
                del objects[name]

        client = Client(self.endpoint)
        if (listed := client.get(collection(kind))).code != 200:
            return
        for item in listed.body["items"]:
            update(item, False)
        self.kinds[kind] = cases
        path = f"{collection(kind)}?watch=true&resourceVersion={listed.body['metadata']['resourceVersion']}"
        client.connection.request("GET", path, headers=dict(client.headers))
        for event in map(json.loads, client.connection.getresponse()):
            if event.get("type", "ERROR") == "ERROR":
                return
            update(event["object"], event["type"] == "DELETED")
