"""The results of jobs, and their files."""

import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from xml.etree import ElementTree

PASSED, FAILED, SKIPPED, NOT_RUN = "passed", "failed", "skipped", "not run"
# Only with --record.
OUTDATED, IMPOSSIBLE = "outdated", "impossible"
SKIP = re.compile(r"SKIPPED \(([\w-]+)\): (.*)")


@dataclass(frozen=True)
class Result:
    job: str
    outcome: str
    reasons: Sequence[str] = ()
    key: str = ""
    seconds: float = 0
    ended: float = 0
    tests: int = 0
    seed: str = ""
    commit: str = ""
    cpu: str = ""
    log: str = ""
    # Only with --record.
    authored: str = ""
    binaries: str = ""


@dataclass(frozen=True)
class Case:
    """One test in a JUnit report."""

    name: str
    seconds: float
    failed: bool
    output: str


def read_cases(report: Path) -> list[Case]:
    try:
        cases = ElementTree.parse(report).iter("testcase")
    except (OSError, ElementTree.ParseError):
        return []
    return [
        Case(
            f"{case.get('classname')} {case.get('name')}",
            float(case.get("time", 0)),
            any(child.tag in ("failure", "error") for child in case),
            "".join(case.itertext()),
        )
        for case in cases
    ]


def judge(status: int, log: str, cases: Sequence[Case]) -> tuple[str, list[str]]:
    """Returns the outcome of a job that ended by itself, and the reasons."""
    if status != 0:
        return FAILED, [case.name for case in cases if case.failed] or [f"exit status {status}"]
    outputs = [("", log), *((f"{case.name}: ", case.output) for case in cases)]
    # A cause such as other-kernel means that another run of the same test covers the case.
    skips = [name + why for name, text in outputs for cause, why in SKIP.findall(text) if not cause.startswith("other-")]
    return SKIPPED if skips else PASSED, list(dict.fromkeys(skips))


def load(directory: Path) -> list[Result]:
    """Returns all saved results, oldest first."""

    def read(path: Path) -> Iterator[Result]:
        # A crash can leave an unfinished last line.
        for line in path.read_text().split("\n")[:-1]:
            yield Result(**json.loads(line))

    return sorted((result for path in directory.glob("*.jsonl") for result in read(path)), key=lambda result: result.ended)


def append(path: Path, result: Result) -> None:
    with path.open("a") as file:
        file.write(json.dumps({name: value for name, value in asdict(result).items() if value}) + "\n")


def latest(history: Sequence[Result], job: str, key: str) -> Result:
    return next((result for result in reversed(history) if (result.job, result.key) == (job, key)), Result(job, NOT_RUN))
