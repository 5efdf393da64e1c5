"""Parses tests/jobs.toml, whose header describes the fields."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

import tomllib

LEVELS = ("default", "full", "release")
MAX_MINUTES = 20


class UsageError(Exception):
    """The table or the command line is invalid."""


@dataclass(frozen=True)
class Job:
    name: str
    level: str
    run: str = ""
    tests: str = ""
    nextest: str = ""
    repeats: bool = False
    after: Sequence[str] = ()
    needs: Sequence[str] = ()
    paths: Sequence[str] = ()
    minutes: float = MAX_MINUTES
    shared: bool = False
    compiles: bool = False
    prepares: bool = False
    outputs: Sequence[str] = ()
    provides: str = ""

    @property
    def row(self) -> str:
        return self.name.partition(":")[0]


@dataclass(frozen=True)
class Table:
    jobs: dict[str, Job]
    selections: dict[str, list[str]]
    conditions: dict[str, str]
    helpers: list[str]

    def prerequisites(self, job: Job) -> list[Job]:
        """Returns the direct and indirect ones, in the table's order."""
        names = set(job.after)
        for other in reversed(self.jobs.values()):
            if other.name in names:
                names.update(other.after)
        return [other for other in self.jobs.values() if other.name in names]

    def test_filter(self, job: Job) -> str:
        """A Rust test belongs to the last row that matches it."""
        rows = {other.row: other for other in self.jobs.values()}
        later = list(rows.values())[list(rows).index(job.row) + 1 :]
        taken = [other.tests for other in later if other.tests and not other.repeats]
        return " - ".join(f"({' '.join(tests.split())})" for tests in [job.tests, *taken])


def parse(text: str) -> Table:
    document = tomllib.loads(text)
    table = Table({}, document.get("selections", {}), document.get("conditions", {}), document.get("helpers", []))
    for name, fields in document["job"].items():
        each = fields.pop("each", None)
        try:
            job = Job(name, **fields)
        except TypeError as error:
            raise UsageError(f"job {name}: {error}") from error
        if problem := find_problem(job, table):
            raise UsageError(f"job {name}: {problem}")
        table.jobs.update((part.name, part) for part in expand(job, each))
    return table


def find_problem(job: Job, earlier: Table) -> str | None:
    if job.level not in LEVELS:
        return f"the level must be one of {', '.join(LEVELS)}"
    if not job.run and not job.tests:
        return "set `run` or `tests`"
    if job.minutes > MAX_MINUTES and not job.compiles and not job.prepares:
        return f"the limit is {MAX_MINUTES} minutes; split the job with `each`"
    if unknown := set(job.after) - set(earlier.jobs):
        return f"`after` names {min(unknown)}, which is not an earlier job"
    if unknown := set(job.needs) - set(earlier.conditions):
        return f"`needs` names {min(unknown)}, which is not a condition"
    return None


def expand(job: Job, each: int | list[str] | None) -> list[Job]:
    if each is None:
        return [job]
    values = [str(number + 1) for number in range(each)] if isinstance(each, int) else each
    nextest = job.nextest + (" --partition slice:{}/{count}" if job.tests and not job.repeats else "")

    def fill(text: str, value: str) -> str:
        return text.replace("{}", value).replace("{count}", str(len(values)))

    return [replace(job, name=f"{job.name}:{value}", run=fill(job.run, value), nextest=fill(nextest, value)) for value in values]
