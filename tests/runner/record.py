"""The results that `--record` keeps in the repository (docs/design/0124). Signing and continuous integration never read them."""

import hashlib
import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import checkout
import plan
import results
import tomllib
from results import FAILED, IMPOSSIBLE, NOT_RUN, OUTDATED, PASSED, Result
from table import Job, Table, UsageError

DIRECTORY = Path(checkout.RECORD)
IMPOSSIBLE_JOBS = DIRECTORY / "impossible.toml"


@dataclass(frozen=True)
class Record:
    table: Table
    history: Sequence[Result]
    # The reason for each job.
    impossible: Mapping[str, str]

    def last(self, job: Job) -> Result:
        return next((result for result in reversed(self.history) if result.job == job.name), Result(job.name, NOT_RUN))

    def present(self, job: Job) -> Result:
        result = assess(self.last(job), key(self.table, job, checkout.sources()), self.impossible.get(job.name))
        return replace(result, commit=checkout.after_rebase(result.commit, result.authored))

    def save(self, file_name: str, job: Job, result: Result) -> None:
        programs = checkout.variables(self.table, job).get("FORESTAY_BIN")
        build = "packaged" if programs == last_outputs(self.table).get("FORESTAY_BIN") else "unoptimized"
        portable = replace(
            result,
            key=key(self.table, job, checkout.sources()),
            reasons=[reason.replace(str(checkout.target()), "TARGET") for reason in result.reasons],
            log=str(Path(result.log).relative_to(checkout.target())),
            authored=checkout.git("log", "-1", f"--format={checkout.AUTHORED}", result.commit, "--").strip(),
            binaries=f"{build} {checkout.digest(Path(programs, 'forestay'))[:8]}" if programs else "",
        )
        DIRECTORY.mkdir(exist_ok=True)
        results.append(DIRECTORY / file_name, portable)


def load(table: Table) -> Record:
    if os.environ.get("CI") == "true":
        raise UsageError("under CI=true, committed results cannot replace a run; omit --record")
    impossible = {}
    try:
        for name, reason in tomllib.loads(IMPOSSIBLE_JOBS.read_text() if IMPOSSIBLE_JOBS.exists() else "").items():
            if not isinstance(reason, str) or not reason.strip():
                raise UsageError(f"give the reason for {name} as a string")
            impossible.update({job.name: " ".join(reason.split()) for job in plan.select(table, name)})
    except (UsageError, tomllib.TOMLDecodeError) as error:
        raise UsageError(f"{IMPOSSIBLE_JOBS}: {error}") from error
    return Record(table, results.load(DIRECTORY), impossible)


def key(table: Table, job: Job, sources: Mapping[str, str]) -> str:
    """Identifies a job's commands and the files in its paths. In the default level, or without paths, all code counts."""
    paths = tuple(job.paths)
    tests_all = job.level == "default" or not paths
    files = {name: value for name, value in sources.items() if name.startswith(paths) or (tests_all and not name.endswith(".md"))}
    commands = [job.run, job.nextest, job.tests and table.test_filter(job), job.after]
    return hashlib.sha256(json.dumps([commands, files]).encode()).hexdigest()


def assess(last: Result, present_key: str, impossible: str | None) -> Result:
    if last.outcome == PASSED and last.key == present_key:
        return last
    if impossible:
        failures = [f"the last attempt failed: {reason}" for reason in last.reasons if last.outcome == FAILED]
        return replace(last, outcome=IMPOSSIBLE, reasons=[impossible, *failures])
    return replace(last, outcome=OUTDATED) if last.outcome == PASSED else last


def last_outputs(table: Table) -> dict[str, str]:
    """Returns each variable's value from the last build that provides it, which is the build for a release."""
    return {job.provides: str(checkout.outputs(job)[0]) for job in table.jobs.values() if job.provides}


def check_recordable(table: Table) -> None:
    if not checkout.commit() or checkout.has_changes():
        raise UsageError("a recorded result names its commit; commit your changes, or omit --record")
    for variable, output in last_outputs(table).items():
        if os.path.abspath(os.environ.get(variable) or output) != output:
            raise UsageError(f"results of other builds are not recorded; unset {variable}, or set it to {output}")
