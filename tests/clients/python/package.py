"""What the package `forestay` promises, on the cluster of packages.py: package.py NAME."""

import itertools
import os
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime

from forestay import ApiError, Client, Config, ConfigError, Event, ObjectList, to_json
from forestay.apps.v1 import Deployment, DeploymentSpec
from forestay.core.v1 import ConfigMap, Container, Node, Pod, PodSpec, PodTemplateSpec, ResourceRequirements
from forestay.meta.v1 import LabelSelector, ObjectMeta
from forestay.proto.forestay.api.v1 import objects_pb2 as api
from forestay.resource import Quantity

WAIT_SECONDS = 90.0
CALL_SECONDS = 10.0


@contextmanager
def refused(reason: str) -> Iterator[None]:
    try:
        yield
    except ApiError as error:
        assert error.reason == reason, error
    else:
        raise AssertionError(f"no {reason}")


def config_map(name: str, **data: str) -> ConfigMap:
    return ConfigMap(metadata=ObjectMeta(name=name, labels={"by": prefix}), data=data)


def write_and_read(client: Client) -> None:
    names = [node.metadata.name for node in client.list(Node)]
    assert "n1" in names, names
    created = client.create(config_map(f"{prefix}-a", key="one"))
    assert created.metadata.uid and created.metadata.namespace == "default"
    with refused("AlreadyExists"):
        client.create(config_map(f"{prefix}-a"))
    changed = client.get(ConfigMap, f"{prefix}-a")
    changed.data["key"] = "two"
    assert client.update(changed).data["key"] == "two"
    changed.data["key"] = "three"
    with refused("Conflict"):
        client.update(changed)
    with refused("NotFound"):
        client.get(ConfigMap, f"{prefix}-none")
    update, creation = client.history(ConfigMap, f"{prefix}-a")
    assert (update.before, update.after) == ('{"data":{"key":"one"}}', '{"data":{"key":"two"}}'), update
    then = datetime.fromtimestamp((creation.time + 0.5) / 1000)
    assert [one.data["key"] for one in client.list_at(ConfigMap, then, f"{prefix}-a")] == ["one"]


def apply(client: Client) -> None:
    labels = {"app": prefix}
    container = Container(name="web", image="web:1", resources=ResourceRequirements(requests={"cpu": Quantity(string="10m")}))
    template = PodTemplateSpec(metadata=ObjectMeta(labels=labels), spec=PodSpec(containers=[container]))
    spec = DeploymentSpec(replicas=1, selector=LabelSelector(match_labels=labels), template=template)
    deployment = Deployment(metadata=ObjectMeta(name=prefix), spec=spec)
    json = to_json(deployment)
    assert json["apiVersion"] == "apps/v1" and json["spec"]["selector"] == {"matchLabels": labels}, json
    applied = client.apply(deployment)
    assert applied.spec.template.spec.containers[0].resources.requests["cpu"].string == "10m"
    deployment.spec.replicas = 0
    other = Client(Config.from_kubeconfig(), field_manager="other")
    with refused("Conflict"):
        other.apply(deployment)
    assert other.apply(deployment, force=True).spec.replicas == 0
    other.close()


def logs(client: Client) -> None:
    client.create(Pod(metadata=ObjectMeta(name=prefix), spec=PodSpec(containers=[Container(name="web", image="web:1")])))
    for event in client.watch(Pod, fields=f"metadata.name={prefix}", timeout=WAIT_SECONDS):
        if event.object.status.phase == "Running":
            break
    lines = list(client.logs(prefix))
    assert len(lines) == 1 and lines[0].endswith("produces no logs"), lines
    client.delete(Pod, prefix, grace_seconds=0)


def log_in() -> None:
    account = os.environ["ACCOUNT"]
    config = Config.in_pod(account)
    with Client(config) as client:
        client.create(config_map(f"{prefix}-pod"))
        assert client.get(ConfigMap, f"{prefix}-pod").metadata.namespace == "clients"
        with refused("Forbidden"):
            client.list(Node)
    assert config.token is not None
    with Client.with_token(list(config.servers), config.token(), config.ca) as client:
        assert client.delete(ConfigMap, f"{prefix}-pod", namespace="clients")
    with Client.with_token(list(config.servers), "wrong", config.ca) as client:
        with refused("Unauthorized"):
            next(client.watch(ConfigMap))
    try:
        Client.from_kubeconfig(context="none")
        raise AssertionError("found a context that does not exist")
    except ConfigError as error:
        assert "no context named 'none'" in str(error)


def changes(client: Client, since: ObjectList[ConfigMap], count: int) -> list[Event[ConfigMap]]:
    found = []
    for event in client.watch(ConfigMap, labels=f"by={prefix}", since=since, timeout=WAIT_SECONDS):
        found.append(event)
        if len(found) == count:
            break
    return found


def lose_revision(client: Client, old: ObjectList[ConfigMap]) -> None:
    """The changes since a compacted revision are found by comparison."""
    target, deadline = api.Target(resource="configmaps", namespace="default"), time.monotonic() + WAIT_SECONDS
    request = api.WatchRequest(sets=[api.WatchSet(target=target, from_revision=old.revision)])
    for number in itertools.count():
        # Servers keep the newest changes in memory: 32 MiB of them.
        large = ConfigMap(metadata=ObjectMeta(name="large"), data={"number": str(number), "text": "x" * 1_000_000})
        client.apply(large, force=True)
        try:
            next(client._stream("forestay.api.v1.Objects/Watch", request, api.WatchResponse, CALL_SECONDS))
            assert time.monotonic() < deadline, "the revision was never compacted"
        except ApiError as error:
            assert error.reason == "Expired", error
            break
    found = [(event.type, event.object.metadata.name) for event in changes(client, old, 2)]
    assert found == [("DELETED", f"{prefix}-a"), ("ADDED", f"{prefix}-b")], found


def lose_master(client: Client) -> None:
    """The watch goes on at another master, and sees what is written there."""
    since = client.list(ConfigMap, labels=f"by={prefix}")
    watch = client.watch(ConfigMap, labels=f"by={prefix}", since=since, timeout=WAIT_SECONDS)
    client.create(config_map(f"{prefix}-c"))
    assert next(watch).object.metadata.name == f"{prefix}-c"
    print("watching", flush=True)
    first = Client(Config(**{**vars(Config.from_kubeconfig()), "servers": Config.from_kubeconfig().servers[:1]}))
    deadline = time.monotonic() + WAIT_SECONDS
    while time.monotonic() < deadline:
        try:
            first.get(Node, "n1")
            time.sleep(0.05)
        except ApiError as error:
            assert error.reason == "ServiceUnavailable", error
            break
    assert client.get(ConfigMap, f"{prefix}-c").metadata.uid
    while True:
        try:
            client.create(config_map(f"{prefix}-d"))
            break
        except ApiError as error:
            # The others elect a leader.
            if error.reason == "AlreadyExists":
                break
            assert error.is_transient and time.monotonic() < deadline, error
    event = next(watch)
    assert (event.type, event.object.metadata.name) == ("ADDED", f"{prefix}-d"), event
    threading.Timer(0.1, client.close).start()
    assert next(watch, None) is None, "the watch goes on although its client is closed"


prefix = sys.argv[1]
with Client.from_kubeconfig() as client:
    write_and_read(client)
    old = client.list(ConfigMap, labels=f"by={prefix}")
    assert [object.data["key"] for object in old] == ["two"]
    assert client.delete(ConfigMap, f"{prefix}-a")
    client.create(config_map(f"{prefix}-b"))
    apply(client)
    logs(client)
    log_in()
    lose_revision(client, old)
    lose_master(client)
print("wrote, read, applied, read logs, logged in three ways, and watched on without a revision and without a master")
