"""The Python package on the cluster of $KUBECONFIG. $GENERATED has protoc's output, and $OTHER_CA is an unrelated CA's file.

$EXPIRED is a file with an expired client certificate and its key.
"""

import dataclasses
import os
import pickle
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from forestay import ApiError, Client, Config, CustomObject, TransactionError
from forestay.batch.v1 import Job
from forestay.core.v1 import ConfigMap, Container, Node, Pod, PodTemplate, Secret
from forestay.storage.v1 import CSIDriver

WAIT_SECONDS = 90
EXPIRED = Path(os.environ["EXPIRED"]).read_bytes()


class Thing(CustomObject, api_version="test.example.com/v1", plural="things"):
    pass


@pytest.fixture
def client() -> Iterator[Client]:
    with Client.from_kubeconfig() as client:
        yield client


def test_applying_false_uncordons_a_node(client: Client) -> None:
    name = client.list(Node)[0].metadata.name
    assert client.patch(Node, name, {"spec": {"unschedulable": True}}).spec.unschedulable
    assert client.apply(Node(metadata={"name": name}, spec={}), force=True).spec.unschedulable
    assert not client.apply(Node(metadata={"name": name}, spec={"unschedulable": False}), force=True).spec.unschedulable


def test_assigned_zeros_and_empty_json_lists_are_applied(client: Client) -> None:
    name = client.list(Node)[0].metadata.name
    taints = [{"key": "a", "effect": "PreferNoSchedule"}]
    spec = client.patch(Node, name, {"spec": {"unschedulable": True, "taints": taints}}).spec
    spec.unschedulable = False
    with Client(Config.from_kubeconfig(), "other") as other:
        assert not other.apply(Node(metadata={"name": name}, spec=spec), force=True).spec.unschedulable
    assert not client.patch(Node, name, {"spec": {"taints": []}}, type="apply", force=True).spec.taints


def test_messages_compare_and_pickle_as_in_released_packages() -> None:
    explicit, implicit = Container(tty=False, env=[{"name": "A", "value": ""}]), Container(env=[{"name": "A"}])
    assert explicit == implicit and not explicit != implicit and explicit.env == implicit.env
    assert explicit != Container() and Secret(immutable=False) != Secret()
    assert pickle.loads(pickle.dumps(explicit)).HasField("tty")


def test_metadata_can_be_cleared_by_assigning_zero(client: Client) -> None:
    stored = client.create(ConfigMap(metadata={"name": "cleared"}))
    stored.metadata.uid = stored.metadata.resource_version = stored.metadata.namespace = ""
    del stored.metadata.managed_fields[:]
    for number, write in enumerate((client.apply, client.update)):
        stored.data["number"] = str(number)
        assert write(stored).data == stored.data


def test_patch_types(client: Client) -> None:
    def images(name: str, **options: Any) -> set[str]:
        patch = {"template": {"spec": {"containers": [{"name": name, "image": name}]}}}
        return {one.image for one in client.patch(PodTemplate, "patched", patch, **options).template.spec.containers}

    assert images("a", type="apply") == {"a"}
    assert images("b", type="merge", dry_run=True) == {"b"}
    assert images("c") == {"a", "c"}
    patched = client.patch(PodTemplate, "patched", [{"op": "remove", "path": "/template/spec/containers/0"}])
    assert len(patched.template.spec.containers) == 1


def test_custom_object_status_is_written_separately(client: Client) -> None:
    thing = client.create(Thing(metadata={"name": "one"}, spec={"on": False}))
    thing.status["a"] = 0
    client.update_status(thing)
    client.patch(Thing, "one", {"status": {"b": 1}}, status=True)
    client.apply(Thing(metadata={"name": "one"}, status={"c": 2}), status=True)
    assert client.get(Thing, "one").content == {"spec": {"on": False}, "status": {"a": 0, "b": 1, "c": 2}}


def test_deleting_a_job_stops_its_pod(client: Client) -> None:
    spec = {"restart_policy": "Never", "containers": [{"name": "work", "image": "work:1"}]}
    client.create(Job(metadata={"name": "work"}, spec={"template": {"spec": spec}}))
    events = client.watch(Pod, labels="job-name=work", timeout=WAIT_SECONDS)
    next(events)
    assert client.delete(Job, "work")
    assert any(event.type == "DELETED" or event.object.metadata.HasField("deletion_timestamp") for event in events)


def test_delete_options(client: Client) -> None:
    for name in "abc":
        client.create(Secret(metadata={"name": name, "labels": {"letter": name}}))
    with pytest.raises(ApiError, match="^Conflict"):
        client.delete(Secret, "a", uid="other")
    with pytest.raises(ApiError, match="^Conflict"):
        client.delete(Secret, "a", resource_version="1")
    assert client.delete(Secret, "a", dry_run=True)
    assert client.delete_collection(Secret, labels="letter in (a,b)") == 2
    assert not client.delete(Secret, "c", propagation="Foreground")


def test_transaction_stores_all_or_nothing(client: Client) -> None:
    first, second = ConfigMap(metadata={"name": "first"}), Thing(metadata={"name": "second"})
    with pytest.raises(TransactionError) as rejected:
        client.transaction().create(first).delete(ConfigMap, "missing").commit()
    assert {index: error.reason for index, error in rejected.value.failures.items()} == {1: "NotFound"}
    transaction = client.transaction().create(first).apply(second)
    transaction.commit(dry_run=True)
    assert transaction.commit() == [client.get(ConfigMap, "first"), client.get(Thing, "second")]
    assert client.transaction().delete(Thing, "second").commit()[0].metadata.name == "second"


def test_warnings_are_logged(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    driver = CSIDriver(metadata={"name": "driver"}, spec={"se_linux_mount": True})
    client.create(driver, dry_run=True)
    client.transaction().create(driver).commit(dry_run=True)
    assert [message.split(":")[0] for message in caplog.messages] == ["spec.seLinuxMount"] * 2


@pytest.mark.parametrize("change", [{"ca": Path(os.environ["OTHER_CA"]).read_bytes()}, {"ca": b"text"}, {"server_name": "other"}])
def test_watch_raises_certificate_errors(change: dict[str, Any]) -> None:
    with Client(dataclasses.replace(Config.from_kubeconfig(), **change)) as client, pytest.raises(ApiError) as raised:
        client.on_warning = pytest.fail
        next(client.watch(Node))
    assert not raised.value.is_transient


@pytest.mark.parametrize(
    ("credentials", "message"),
    [
        ({"certificate": EXPIRED, "key": EXPIRED}, "^Unauthorized.*client certificate"),
        ({"token": lambda: "unknown\n"}, "^Unauthorized(?!.*ASCII)"),
        ({"token": lambda: "two\nlines"}, "^Unauthorized.*ASCII"),
        ({}, "^Forbidden"),
    ],
)
def test_watch_raises_rejected_credentials(credentials: dict[str, Any], message: str) -> None:
    config = Config.from_kubeconfig()
    with Client(Config(config.servers, config.ca, **credentials)) as client, pytest.raises(ApiError, match=message):
        next(client.watch(Node, timeout=WAIT_SECONDS))


def test_watch_raises_for_an_unknown_kind(client: Client) -> None:
    class Unknown(CustomObject, api_version="test.example.com/v1", plural="unknowns"):
        pass

    with pytest.raises(ApiError, match="^NotFound"):
        next(client.watch(Unknown))


def test_watch_raises_at_its_timeout_only_without_the_initial_state(client: Client) -> None:
    assert not list(client.watch(Secret, labels="none", since=client.list(Secret, labels="none"), timeout=0.1))
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with Client(Config([f"127.0.0.1:{closed.getsockname()[1]}"])) as unreachable, pytest.raises(ApiError) as raised:
            list(unreachable.watch(Node, timeout=0.3))
    assert raised.value.is_transient


@pytest.mark.parametrize("first", ["forestay", "k8s.api.core.v1_pb2"])
def test_generated_code_works_beside_the_package(first: str) -> None:
    program = f"""
import {first}
from forestay import Client
from forestay.api.v1 import objects_pb2, objects_pb2_grpc
from forestay.node.v1 import RuntimeClass, node_pb2
from k8s.api.core.v1_pb2 import ConfigMap

with Client.from_kubeconfig() as client:
    assert objects_pb2_grpc.ObjectsStub(client.channel).Version(objects_pb2.VersionRequest()).major == "1"
    assert isinstance(client.update(client.apply(ConfigMap(metadata=dict(name="generated")))), ConfigMap)
"""
    subprocess.run([sys.executable, "-c", program], env={**os.environ, "PYTHONPATH": os.environ["GENERATED"]}, check=True)
