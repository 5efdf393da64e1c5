"""Fixtures that give a test a cluster of its own. pytest finds them once this package is installed."""

import sys
from collections.abc import Iterator

import pytest

from .client import Client
from .sandbox import Sandbox

# Client libraries that read $KUBECONFIG when they are imported, and keep a default configuration for the whole process.
_LIBRARIES = ("kubernetes", "kubernetes.aio", "kubernetes_asyncio")


def _redirect_libraries(monkeypatch: pytest.MonkeyPatch, kubeconfig: str) -> None:
    for library in _LIBRARIES:
        for name in (f"{library}.config", f"{library}.config.kube_config"):
            if module := sys.modules.get(name):
                monkeypatch.setattr(module, "KUBE_CONFIG_DEFAULT_LOCATION", kubeconfig, raising=False)
        if client := sys.modules.get(f"{library}.client"):
            # A configuration that was loaded earlier belongs to another cluster.
            monkeypatch.setattr(client.Configuration, "_default", None, raising=False)
            monkeypatch.setattr(client.ApiClient, "_default", None, raising=False)
    if config := sys.modules.get("kubernetes.config"):
        config.load_kube_config(kubeconfig)


@pytest.fixture
def forestay_sandbox(monkeypatch: pytest.MonkeyPatch) -> Iterator[Sandbox]:
    """A new cluster with one fake node. $KUBECONFIG names it during the test."""
    with Sandbox() as sandbox:
        monkeypatch.setenv("KUBECONFIG", sandbox.kubeconfig)
        # In a pod, many programs prefer the in-cluster configuration to $KUBECONFIG.
        monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
        monkeypatch.delenv("KUBERNETES_SERVICE_PORT", raising=False)
        _redirect_libraries(monkeypatch, sandbox.kubeconfig)
        yield sandbox


@pytest.fixture
def forestay_client(forestay_sandbox: Sandbox) -> Iterator[Client]:
    """An administrator's client of `forestay_sandbox`."""
    with Client.from_kubeconfig(forestay_sandbox.kubeconfig) as client:
        yield client
