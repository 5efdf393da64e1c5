"""Prints differences, grouped by their causes."""
import collections
import json
from dataclasses import dataclass

from answers import Answer
from client import Request
from compare import Difference

LINE_LENGTH_MAX = 420


@dataclass(frozen=True)
class Finding:
    suite: str
    case: str
    difference: Difference
    request: Request
    expected: Answer
    actual: Answer

    def line(self) -> str:
        return f"{self.suite} | {self.case} | {self.difference.text}".replace("\n", " ")


def grouped(findings: list[Finding]) -> str:
    groups = collections.defaultdict(list)
    for finding in findings:
        groups[finding.difference.cause].append(finding)
    lines = []
    # By name, so that causes at neighbouring fields stand together.
    for _, group in sorted(groups.items()):
        example, suites = group[0], sorted({finding.suite for finding in group})
        where = f" in {len(suites)} suites" if len(suites) > 1 else ""
        lines.append(f"{len(group)}x{where}: {example.line()}")
        for server, answer in (("Kubernetes", example.expected), ("Forestay", example.actual)):
            if note := answer.get("note"):
                lines.append(f"      {server}: {note}".replace("\n", " "))
    return "".join(f"{line[:LINE_LENGTH_MAX]}\n" for line in lines)


def in_full(findings: list[Finding]) -> str:
    cases = collections.defaultdict(list)
    for finding in findings:
        cases[finding.suite, finding.case].append(finding)
    lines = []
    for group in cases.values():
        request = group[0].request
        lines += [finding.line() for finding in group]
        lines.append(f"  {request.method} {request.path} {dict(request.headers)} {(request.body or b'').decode()}")
        lines.append(f"  Kubernetes: {json.dumps(group[0].expected, sort_keys=True)}")
        lines.append(f"  Forestay:   {json.dumps(group[0].actual, sort_keys=True)}\n")
    return "".join(f"{line}\n" for line in lines)
