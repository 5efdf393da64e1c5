"""The format of `stay why` cases, and the grading of an answer."""

import re
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

import yaml

from .process import Result

CASES = Path(__file__).parents[1] / "why_cases"
FALSE_ALL_CLEAR = "found nothing wrong"
FALSE_ERROR = "reported a problem in a healthy application"
NOT_REPRODUCED = "the case could not be reproduced"
# A ConfigMap that nothing uses. The runner changes it in every case.
BYSTANDER = "bystander"


@dataclass(frozen=True)
class Case:
    name: str
    manifest: str
    source: str
    target: str
    condition: str
    cause: str = ""
    first_line: list[str] = field(default_factory=list)
    healthy: bool = False
    steps: list[str | dict[str, str]] = field(default_factory=list)
    unrelated: list[str] = field(default_factory=list)
    cleanup: str = ""
    settle: float = 3
    recheck: bool = False
    warning: bool = False
    files: dict[str, str] | None = None
    quick: bool = False
    known_miss: bool = False

    @property
    def needs_languages(self) -> bool:
        return bool(re.search(r"\b(python|node):[12]\b", f"{self.steps} {self.manifest}"))

    def __post_init__(self) -> None:
        if not (bool(self.cause) == bool(self.first_line) != self.healthy):
            raise ValueError("a case needs either `cause` and `first_line`, or `healthy: true`")
        if not isinstance(self.first_line, list):
            raise ValueError("`first_line` must be a list of patterns")
        for pattern in self.first_line:
            re.compile(pattern)
        for step in self.steps:
            if not isinstance(step, str) and list(step) != ["until"]:
                raise ValueError(f"step {step} must be a string or `until: COMMAND`; quote commands that contain a colon")


def load_cases(directory: Path) -> list[Case]:
    listing = directory / "known-misses.txt"
    misses = set(re.findall(r"^[^#\s]+", listing.read_text(), re.M)) if listing.exists() else set()
    cases = []
    for path in sorted(directory.glob("*.yaml")):
        header, _, manifest = path.read_text().partition("\n---\n")
        try:
            cases.append(Case(path.stem, manifest, known_miss=path.stem in misses, **yaml.safe_load(header)))
        except (TypeError, ValueError, re.error, yaml.YAMLError) as error:
            raise ValueError(f"invalid case {path}: {error}") from None
    if unknown := misses - {case.name for case in cases}:
        raise ValueError(f"{listing} lists cases that do not exist: {', '.join(sorted(unknown))}")
    return cases


@dataclass(frozen=True)
class Grade:
    case: Case
    output: str
    names_cause: bool = False
    violations: list[str] = field(default_factory=list)

    @property
    def is_acceptable(self) -> bool:
        return not self.violations and (self.case.healthy or self.names_cause or self.case.known_miss)

    @property
    def verdict(self) -> str:
        if self.case.healthy:
            outcome = "control"
        elif self.case.known_miss:
            outcome = "hit, but listed as a known miss" if self.names_cause else "known miss"
        else:
            outcome = "hit" if self.names_cause else "MISS"
        return "; ".join([outcome, *self.violations])


def grade(case: Case, answer: Result, namespace: str, unrelated_revisions: set[str]) -> Grade:
    # A survey names each object on a line above its cause.
    first_line = re.sub(r"\A\w+/\S+ -n \S+\n", "", answer.text.strip()).partition("\n")[0]
    violations = []
    is_content = (answer.code == 0 and not case.warning) or first_line.lower().startswith("nothing is wrong")
    if answer.code not in (0, 1):
        violations.append(f"exited with code {answer.code}")
    elif case.healthy and answer.code != 0:
        violations.append(FALSE_ERROR)
    elif not case.healthy and is_content:
        violations.append(FALSE_ALL_CLEAR)
    offered = {word for line in re.findall(r"stay undo (.*)", answer.text) for word in re.findall(r"[\w/.-]*\w", line)}
    if BYSTANDER in answer.text or offered & {*unrelated_revisions, *case.unrelated}:
        violations.append("offered an unrelated change")
    matches = all(re.search(pattern.replace("${NAMESPACE}", namespace), first_line, re.I) for pattern in case.first_line)
    return Grade(case, answer.text, matches and not case.healthy and not is_content, violations)


def score(grades: list[Grade]) -> str:
    broken = sum(not each.case.healthy for each in grades)
    hits = sum(each.names_cause for each in grades)
    counts = Counter(violation for each in grades for violation in each.violations)
    return (
        f"The first line names the cause in {hits} of {broken} cases ({hits / max(broken, 1):.0%}). "
        f"False all-clears: {counts[FALSE_ALL_CLEAR]}. False errors: {counts[FALSE_ERROR]}. "
        f"Not reproduced: {counts[NOT_REPRODUCED]}. "
        f"Healthy controls: {len(grades) - broken}. Cases with violations: {sum(bool(each.violations) for each in grades)}."
    )
