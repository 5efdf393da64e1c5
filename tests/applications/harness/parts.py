"""A pytest plugin that divides the selected tests among the jobs of tests/jobs.toml."""

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", default="1/1", metavar="I/N", help="run one of N parts of the selected tests")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    index, count = map(int, config.getoption("--part").split("/"))
    selected = items[index - 1 :: count]
    config.hook.pytest_deselected(items=[item for item in items if item not in selected])
    items[:] = selected
