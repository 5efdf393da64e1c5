"""Fails if a test belongs to no job, or if the table names a test that does not exist."""

import json
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator, Sequence
from fnmatch import fnmatch
from pathlib import Path

import checkout
from table import Table, parse


def check_rust(table: Table, tests: Sequence[tuple[str, bool]]) -> Iterator[str]:
    """`tests` has each test's name, and whether a job's filter matches it."""
    yield from (f"no job runs the test {name}" for name, is_matched in tests if not is_matched)
    for job in table.jobs.values():
        for part in re.findall(r"\btest\(([\w:]+)\)", job.tests):
            if not any(part in name for name, _ in tests):
                yield f"job {job.row}: test({part}) matches no test"


def check_scripts(table: Table, scripts: Sequence[str]) -> Iterator[str]:
    called = {word for job in table.jobs.values() for word in re.findall(r"[\w./-]+", job.run)}
    for script in scripts:
        if script not in called and not any(fnmatch(script, pattern) for pattern in table.helpers):
            yield f"no job runs {script}; add one, or list the script in `helpers`"


def list_rust_tests(table: Table) -> list[tuple[str, bool]]:
    owned = " | ".join({f"({' '.join(job.tests.split())})" for job in table.jobs.values() if job.tests and not job.repeats})
    # The term that no test matches makes nextest also list the executables that no job selects.
    command = f"nextest list --message-format json -E {shlex.quote(owned + ' | test(/^$/)')}"
    suites = json.loads(subprocess.check_output(checkout.shell(command)))["rust-suites"]
    return [
        (f"{binary} {name}", case["filter-match"]["status"] == "matches")
        for binary, suite in suites.items()
        for name, case in suite["testcases"].items()
    ]


def main() -> int:
    table = parse(Path("tests/jobs.toml").read_text())
    scripts = [name for name in checkout.sources() if name.startswith("tests/") and os.access(name, os.X_OK)]
    problems = sorted({*check_rust(table, list_rust_tests(table)), *check_scripts(table, scripts)})
    for problem in problems:
        print(f"tests/jobs.toml: {problem}")
    return int(bool(problems))


if __name__ == "__main__":
    sys.exit(main())
