"""The differences between Kubernetes' answer and Forestay's."""
import re
from collections.abc import Iterator
from dataclasses import dataclass

import paths
from answers import Answer
from masks import matches
from paths import Json, Path

VALUE_LENGTH_MAX = 160
ABSENT = object()


@dataclass(frozen=True)
class Difference:
    text: str
    # The text without indexes and values: the same for differences that one change would remove.
    cause: str


def differences(expected: Answer, actual: Answer) -> Iterator[Difference]:
    if expected.get("code") != actual.get("code"):
        yield of_verdict(expected, actual)
        return
    theirs, ours = expected.get("causes", []), actual.get("causes", [])
    if missing_or_extra := only_in("Kubernetes", unmatched(theirs, ours)) + only_in("Forestay", unexpected(theirs, ours)):
        yield general(f"blamed {'; '.join(missing_or_extra)}")
    theirs, ours = expected.get("warnings", []), actual.get("warnings", [])
    for server, warnings in (("Kubernetes", unmatched(theirs, ours)), ("Forestay", unexpected(theirs, ours))):
        for warning in warnings:
            yield general(f"warning only in {server}: {warning}")
    for key in ("reason", "message", "details", "headers", "text", "body"):
        yield from of_values(expected.get(key, ABSENT), actual.get(key, ABSENT), (key,))


def of_verdict(expected: Answer, actual: Answer) -> Difference:
    def error(answer: Answer) -> str:
        return f"{answer['code']} {', '.join(answer.get('causes') or [answer.get('reason', '')])}".strip()

    if actual["code"] in range(200, 300) and expected["code"] >= 400:
        return general(f"accepted, Kubernetes refuses: {error(expected)}")
    if expected["code"] in range(200, 300) and actual["code"] >= 400:
        return general(f"refused, Kubernetes accepts: {error(actual)}")
    return general(f"code {error(actual)}; Kubernetes: {error(expected)}")


def of_values(expected: Json, actual: Json, path: Path) -> Iterator[Difference]:
    if isinstance(expected, dict) and isinstance(actual, dict):
        for key in expected | actual:
            theirs, ours = expected.get(key, ABSENT), actual.get(key, ABSENT)
            if theirs != ours:
                yield from of_values(theirs, ours, (*path, key))
    elif isinstance(expected, list) and isinstance(actual, list) and len(expected) == len(actual):
        for index, (theirs, ours) in enumerate(zip(expected, actual, strict=True)):
            yield from of_values(theirs, ours, (*path, index))
    elif not matches(expected, actual):
        where = paths.show(path)
        how = "only in Forestay" if expected is ABSENT else "only in Kubernetes" if actual is ABSENT else "differs"
        values = [paths.compact(value, VALUE_LENGTH_MAX) for value in (actual, expected) if value is not ABSENT]
        yield Difference(f"{where} {how}: {', Kubernetes: '.join(values)}", f"{paths.without_indexes(where)} {how}")


def unmatched(expected: list[str], actual: list[str]) -> list[str]:
    return [theirs for theirs in expected if not any(matches(theirs, ours) for ours in actual)]


def unexpected(expected: list[str], actual: list[str]) -> list[str]:
    return [ours for ours in actual if not any(matches(theirs, ours) for theirs in expected)]


def only_in(server: str, causes: list[str]) -> list[str]:
    return [f"only in {server}: {', '.join(causes)}"] if causes else []


def general(text: str) -> Difference:
    return Difference(text, re.sub(r'"[^"]*"', '"..."', paths.without_indexes(text)))
