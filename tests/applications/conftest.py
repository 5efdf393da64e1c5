"""Fixtures, the `long` marker, and cluster state in the reports of failed tests."""

from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness import Cluster, Namespace, Shop, StartCluster

DIAGNOSTICS = pytest.StashKey[dict[str, Callable[[], str]]]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--long", action="store_true", help="also run the tests that are marked long")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    selected = [item for item in items if config.getoption("--long") or not item.get_closest_marker("long")]
    config.hook.pytest_deselected(items=[item for item in items if item not in selected])
    items[:] = selected


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.skipped:
        report.outcome = "failed"
        report.longrepr = f"application tests must not be skipped: {report.longrepr}"
    elif report.failed and report.when != "teardown":
        report.sections.extend((title, read()) for title, read in item.stash.get(DIAGNOSTICS, {}).items())
    return report


@pytest.fixture(scope="session")
def cluster() -> Cluster:
    return Cluster.current()


@pytest.fixture
def ns(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[Namespace]:
    with cluster.namespace() as namespace:
        request.node.stash.setdefault(DIAGNOSTICS, {})[f"namespace {namespace.name}"] = namespace.summary
        yield namespace


@pytest.fixture
def shop(ns: Namespace) -> Shop:
    release = Shop(ns)
    release.install()
    return release


@pytest.fixture
def start_cluster(request: pytest.FixtureRequest) -> Iterator[StartCluster]:
    with ExitStack() as stack:

        def start(*flags: str, env: Mapping[str, str] | None = None, binaries: Path | None = None) -> Cluster:
            started = stack.enter_context(Cluster.temporary(*flags, env=env, binaries=binaries))
            request.node.stash.setdefault(DIAGNOSTICS, {})[str(started.log)] = started.log_tail
            return started

        yield start
