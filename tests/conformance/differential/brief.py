"""Chooses the generated cases of a brief replay: one for each answer."""
from collections.abc import Iterator

import paths
from answers import Answer
from steps import Step, is_dry_run


def choose(cases: list[tuple[Step, Answer]]) -> Iterator[tuple[Step, Answer]]:
    seen = set()
    for step, answer in cases:
        gist = gist_of(step, answer) if "set" in step and is_dry_run(step) else step["name"]
        if gist not in seen:
            seen.add(gist)
            yield step, answer


def gist_of(step: Step, answer: Answer) -> str:
    """Alike are refusals with the same causes, and values that are stored as they were sent in the same part of the object."""
    path, value = step["set"][-1]
    if answer["code"] >= 300:
        place = []
    elif paths.get(answer["body"], tuple(path)) == value:
        place = path[:-1]
    else:
        place = [*path, "changed"]
    verb = step["name"].split()[1]
    return paths.compact([verb, place, answer["code"], answer.get("causes"), answer.get("warnings")])
