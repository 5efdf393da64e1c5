"""Generates cases from the grammars in cases/. README.md describes their syntax."""

import json
import random
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

import yaml
from paths import Json

GRAMMARS = Path(__file__).with_name("cases")
PROBABILITIES = {"$often": 0.7, "$maybe": 0.3, "$seldom": 0.1, "$rarely": 0.015}
STEPS = 5
ABSENT = object()


@dataclass
class Case:
    # Also the name of its namespace.
    name: str
    observe: list[str]
    steps: list[Json]
    # Kubernetes' facts after each step.
    answers: list[list[str]] = field(default_factory=list)

    @property
    def restart(self) -> str:
        return next((str(step["restart"]) for step in self.steps if "restart" in step), "")


def expand(node: Json, source: random.Random) -> Json:
    if isinstance(node, list):
        return [value for item in node if (value := expand(item, source)) is not ABSENT]
    if not isinstance(node, dict):
        return node
    result = {}
    for key, argument in node.items():
        if key == "$one":
            return expand(source.choice(argument), source)
        if key == "$some":
            return expand(source.sample(argument, source.randint(1, min(len(argument), 6))), source)
        if key in PROBABILITIES:
            return expand(argument, source) if source.random() < PROBABILITIES[key] else ABSENT
        if key == "$merge":
            for part in expand(argument, source):
                result.update(part)
        elif (value := expand(argument, source)) is not ABSENT:
            result[key] = value
    return result


@cache
def load(family: str) -> Json:
    return yaml.safe_load((GRAMMARS / f"{family}.yaml").read_text())


def generate(family: str, seed: int) -> Case:
    name, grammar = f"{family}-{seed}", load(family)
    source = random.Random(name)
    changes = grammar.get("changes", [])
    steps = [*grammar["first"], *source.sample(changes, min(STEPS, len(changes))), *grammar.get("last", [])]
    flat = [step for group in expand(steps, source) for step in (group if isinstance(group, list) else [group])]
    return Case(name, grammar.get("observe", []), json.loads(json.dumps(flat).replace("$case", name)))


def cases(seed: int, pods: int, sequences: int) -> list[Case]:
    families = sorted(file.stem for file in GRAMMARS.glob("*.yaml") if file.stem != "pod")
    chosen = [families[number % len(families)] for number in range(sequences)] + ["pod"] * pods
    return [generate(family, seed + number) for number, family in enumerate(chosen)]
