"""While a dependency is broken, only the work that needs it fails. After the repair, that work resumes by itself."""

import logging
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest
from dependencies.api_extensions import AdmissionWebhook, AggregatedApi, ConversionWebhook
from dependencies.audit import AuditLog, AuditWebhook
from dependencies.base import Dependency, Fault, Request
from dependencies.cni import CniPlugin
from dependencies.kubelet_plugins import CsiDriver, DevicePlugin
from dependencies.oidc import OidcIssuer
from dependencies.registry import Registry
from dependencies.s3 import S3
from harness import StartCluster, eventually
from harness.bystander import Bystander, Tenant, bystander

# Every dependency, with its fault in the test that breaks all of them at once.
DEPENDENCIES: Mapping[type[Dependency], Fault] = {
    ConversionWebhook: Fault.HANGING,
    AdmissionWebhook: Fault.HANGING,
    AggregatedApi: Fault.NONSENSE,
    CsiDriver: Fault.HANGING,
    CniPlugin: Fault.HANGING,
    DevicePlugin: Fault.DOWN,
    Registry: Fault.HANGING,
    OidcIssuer: Fault.NONSENSE,
    S3: Fault.HANGING,
    AuditLog: Fault.DOWN,
    AuditWebhook: Fault.NONSENSE,
}
# A tenth of the default, so that few requests can occupy all seats.
SEATS = 60


def test_all_dependencies_broken_at_once(start_cluster: StartCluster, tmp_path: Path) -> None:
    mocks = [kind(tmp_path) for kind in DEPENDENCIES]
    with cluster_using(start_cluster, mocks) as innocent:
        with broken(innocent, {mock: DEPENDENCIES[type(mock)] for mock in mocks}):
            innocent.cluster.restart()
            check_isolation(innocent, mocks)
        for mock in mocks:
            mock.release()
        wait_for_work(mocks)


@pytest.mark.long
@pytest.mark.parametrize(("kind", "fault"), [(kind, fault) for kind in DEPENDENCIES for fault in kind.faults])
def test_one_dependency_broken(start_cluster: StartCluster, tmp_path: Path, kind: type[Dependency], fault: Fault) -> None:
    """Calls that hang are not released, so only Forestay's timeouts can end them."""
    mock = kind(tmp_path)
    with cluster_using(start_cluster, [mock]) as innocent:
        for restarts in [False, True]:
            with broken(innocent, {mock: fault}):
                if restarts:
                    innocent.cluster.restart()
                    check_isolation(innocent, [mock])
            wait_for_work([mock])


@contextmanager
def cluster_using(start_cluster: StartCluster, mocks: Sequence[Dependency]) -> Iterator[Bystander]:
    """Starts a cluster with one tenant that uses the mocks, and yields another that does not."""
    with ExitStack() as stack:
        flags = [flag for mock in mocks for flag in stack.enter_context(closing(mock)).prepare()]
        cluster = start_cluster(f"--max-requests-inflight={SEATS}", "--max-mutating-requests-inflight=0", *flags)
        tenant = Tenant(stack.enter_context(cluster.namespace()), stack.enter_context(cluster.client()))
        for mock in mocks:
            mock.install(tenant)
            mock.start_work()
        innocent = stack.enter_context(bystander(cluster))
        wait_for_work(mocks)
        yield innocent


@contextmanager
def broken(innocent: Bystander, faults: Mapping[Dependency, Fault]) -> Iterator[None]:
    """Breaks the mocks until the end of the block. First checks the isolation while many requests wait for them."""
    logging.info("breaking the dependencies")
    for mock, fault in faults.items():
        mock.set_fault(fault)
        mock.start_work()
    with ExitStack() as waiting:
        for mock in faults:
            if request := mock.request():
                for _ in range(SEATS):
                    waiting.enter_context(closing(request.send(mock.tenant)))
        check_isolation(innocent, list(faults))
    yield
    logging.info("repairing the dependencies")
    for mock in faults:
        mock.set_fault(None)


def check_isolation(innocent: Bystander, mocks: Sequence[Dependency]) -> None:
    # This request needs a free seat. Its object is work for the garbage collector, which watches every resource.
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "00000000-0000-0000-0000-000000000001"}
    orphan = {"metadata": {"name": "orphan", "ownerReferences": [owner]}}
    Request(f"/api/v1/namespaces/{innocent.name}/configmaps", orphan).result(innocent, timeout=60)
    innocent.roll_out()
    with ThreadPoolExecutor(len(mocks)) as pool:
        failures = pool.map(failure, mocks)
        eventually(lambda: not innocent.kubectl("get", "configmap/orphan", "--ignore-not-found").out)
        eventually(lambda: innocent.kubectl("get", "--raw=/readyz"))
        # One document describes all API groups, including the broken ones.
        discovery = innocent.kubectl("api-resources", check=False)
        assert "deployments" in discovery.out, discovery.text
        unaffected = [mock.name for mock, failed in zip(mocks, failures, strict=True) if not failed]
    assert not unaffected, "work succeeded although its dependency is broken"


def failure(mock: Dependency) -> str | None:
    try:
        mock.check_work()
    except (AssertionError, OSError) as error:
        return f"{mock.name}: {error!r}"
    return None


def wait_for_work(mocks: Sequence[Dependency]) -> None:
    pending = list(mocks)

    def is_done() -> bool:
        failures = {mock: failed for mock in pending if (failed := failure(mock))}
        pending[:] = failures
        logging.info("waiting for %s", [mock.name for mock in pending])
        assert not failures, "\n".join(failures.values())
        return True

    # CSI and CNI calls time out after two minutes.
    eventually(is_done, timeout=240)
