"""An operator that runs a Deployment for each Website of a namespace, and lists the Websites in a shared ConfigMap."""
import sys
from queue import Queue
from threading import Thread, Timer

from forestay import ApiError, Client, CustomObject, owner_reference
from forestay.apps.v1 import Deployment
from forestay.core.v1 import ConfigMap

FINALIZER = "example.com/directory"
DIRECTORY = "websites"


class Website(CustomObject, api_version="example.com/v1", plural="websites"):
    pass


def deployment(site: Website) -> Deployment:
    labels = {"website": site.metadata.name}
    return Deployment(
        metadata={"name": site.metadata.name, "labels": labels, "owner_references": [owner_reference(site)]},
        spec={
            "replicas": site.spec["replicas"],
            "paused": site.spec["paused"],
            "selector": {"match_labels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": site.spec["image"]}]}},
        },
    )


def reconcile(client: Client, site: Website) -> None:
    name, finalizers = site.metadata.name, site.metadata.finalizers
    client.apply(ConfigMap(metadata={"name": DIRECTORY}))
    if site.metadata.HasField("deletion_timestamp"):
        # The garbage collector deletes the Deployment, but not the entry in the shared ConfigMap.
        if FINALIZER in finalizers:
            finalizers.remove(FINALIZER)
            client.transaction().patch(ConfigMap, DIRECTORY, {"data": {name: None}}).update(site).commit()
        return
    if FINALIZER not in finalizers:
        finalizers.append(FINALIZER)
        site = client.update(site)
    client.patch(ConfigMap, DIRECTORY, {"data": {name: site.spec["image"]}})
    applied = client.apply(deployment(site), force=True)
    site.status = {"readyReplicas": applied.status.ready_replicas, "observedGeneration": site.metadata.generation}
    client.update_status(site)


def run(client: Client) -> None:
    changed: Queue[str | Exception] = Queue()
    retries: dict[str, Timer] = {}

    def watch(kind: type[Website | Deployment], labels: str) -> None:
        try:
            for event in client.watch(kind, labels=labels):
                changed.put(event.object.metadata.name)
        except Exception as error:
            changed.put(error)

    Thread(target=watch, args=(Website, ""), daemon=True).start()
    Thread(target=watch, args=(Deployment, "website"), daemon=True).start()
    while isinstance(name := changed.get(), str):
        if name in retries:
            retries.pop(name).cancel()
        try:
            for site in client.list(Website, fields=f"metadata.name={name}"):
                reconcile(client, site)
        except ApiError as error:
            print(f"retrying {name}: {error}", file=sys.stderr)
            retries[name] = Timer(1, changed.put, [name])
            retries[name].start()
    raise name


with Client.from_kubeconfig() as client:
    run(client)
