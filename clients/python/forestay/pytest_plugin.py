"""Fixtures that give a test a cluster of its own. pytest finds them once this package is installed."""

from collections.abc import Iterator

import pytest

from .client import Client
from .sandbox import Sandbox


@pytest.fixture
def forestay_sandbox(monkeypatch: pytest.MonkeyPatch) -> Iterator[Sandbox]:
    """A new cluster with one fake node. $KUBECONFIG names it during the test."""
    with Sandbox() as sandbox:
        monkeypatch.setenv("KUBECONFIG", sandbox.kubeconfig)
        yield sandbox


@pytest.fixture
def forestay_client(forestay_sandbox: Sandbox) -> Iterator[Client]:
    """An administrator's client of `forestay_sandbox`."""
    with Client.from_kubeconfig(forestay_sandbox.kubeconfig) as client:
        yield client
