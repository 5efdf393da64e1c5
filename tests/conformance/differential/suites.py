"""The suites as they are written in seeds/ and scenarios/, and as they are stored in recorded/."""
import collections
import hashlib
import json
import lzma
import pathlib
import re
from dataclasses import dataclass, field

import yaml
from answers import Answer, reduce, without_additions_of_openshift
from client import Failure, Response
from masks import Masker
from paths import Json
from steps import KEYS, METHODS, Session, Step, expand, is_dry_run

HERE = pathlib.Path(__file__).resolve().parent
SEED_KEYS = {"seed", "object", "status", "only", "skip", "deep", "values", "cases", "until", "ignore", "verbs", "controllers"}


class Loader(yaml.CSafeLoader):
    """Leaves times and `=` as strings."""

    yaml_implicit_resolvers = {
        first: [(tag, pattern) for tag, pattern in resolvers if not tag.endswith((":timestamp", ":value"))]
        for first, resolvers in yaml.CSafeLoader.yaml_implicit_resolvers.items()
    }


@dataclass(frozen=True)
class Suite:
    """Has seeds or a scenario."""

    name: str
    seeds: list[Json] = field(default_factory=list)
    scenario: Json = field(default_factory=dict)

    @property
    def namespace(self) -> str:
        return re.sub("[^a-z0-9]", "-", self.name.lower()) + ("-suite" if self.seeds else "")

    @property
    def is_alone(self) -> bool:
        return bool(self.scenario.get("alone") or "serviceCIDR" in self.scenario or self.has_controllers)

    @property
    def has_controllers(self) -> bool:
        return any(written.get("controllers") for written in (self.scenario, *self.seeds))

    @property
    def file(self) -> pathlib.Path:
        return HERE / "recorded" / f"{self.name}.json.xz"

    def digest(self) -> str:
        return hashlib.sha256(json.dumps([self.seeds, self.scenario]).encode()).hexdigest()

    def steps(self) -> list[Step]:
        """Those of the scenario, with its defaults, and one for each element of `each`."""
        steps, names = [], collections.Counter[str]()
        for written in self.scenario["steps"]:
            template = {"name": "step", **self.scenario.get("defaults", {}), **written}
            for values in template.pop("each", [{}]):
                step = expand(template, expand(values, {"ns": self.namespace}))
                if set(step) - KEYS or sum(method in step for method in METHODS) != 1:
                    raise Failure(f"{self.name}: {step['name']}: needs one method, and cannot have {sorted(set(step) - KEYS)}")
                name = str(step["name"])
                names[name] += 1
                steps.append(step | {"name": name if names[name] == 1 else f"{name} #{names[name]}"})
        return steps


@dataclass
class Recording:
    # Of the suite as it was written.
    digest: str
    values: dict[str, Json]
    cases: list[tuple[Step, Answer]]

    def store(self, suite: Suite) -> None:
        suite.file.write_bytes(lzma.compress(json.dumps(vars(self), separators=(",", ":")).encode()))

    @staticmethod
    def load(suite: Suite) -> "Recording":
        recording = Recording(**json.loads(lzma.decompress(suite.file.read_bytes()))) if suite.file.exists() else None
        if recording is None or recording.digest != suite.digest():
            raise Failure(f"{suite.name} is not recorded as written: tests/conformance/differential/run record {suite.name}")
        return recording


class Recorder:
    def __init__(self, suite: Suite, session: Session) -> None:
        self.session = session
        self.recording = Recording(suite.digest(), dict(session.values), [])
        self.masker = Masker(session.values)

    def keep(self, step: Step, response: Response) -> None:
        if response.code == 0:
            raise Failure(f"{step['name']}: {response.text}")
        answer = without_additions_of_openshift(reduce(expand(step, self.session.values), response))
        self.recording.cases.append((step, self.masker.mask(answer, step)))
        if not is_dry_run(step):
            self.masker.remember(step)

    def record(self, step: Step) -> Response:
        _, response = self.session.send(step)
        self.keep(step, response)
        return response


def read_yaml(file: pathlib.Path) -> list[Json]:
    try:
        return [document for document in yaml.load_all(file.read_text(), Loader) if document]
    except yaml.YAMLError as error:
        raise Failure(f"{file}: {error}") from error


def load(names: list[str]) -> list[Suite]:
    """Without names, all."""
    scenarios = {file.stem: file for file in sorted((HERE / "scenarios").glob("*.yaml"))}
    suites = [Suite(name, scenario=read_yaml(file)[0]) for name, file in scenarios.items() if name in names or not names]
    if names and set(names) <= set(scenarios):
        return suites
    seeds = collections.defaultdict(list)
    for file in sorted((HERE / "seeds").glob("*.yaml"), key=lambda file: (file.stem != "basic", file)):
        for seed in read_yaml(file):
            if unknown := set(seed) - SEED_KEYS:
                raise Failure(f"{file}: unknown keys {sorted(unknown)}")
            seeds[seed["object"]["kind"]].append(seed)
    if unknown := set(names) - set(seeds) - set(scenarios):
        raise Failure(f"no such suites: {', '.join(sorted(unknown))}")
    return suites + [Suite(kind, seeds=of_kind) for kind, of_kind in sorted(seeds.items()) if kind in names or not names]
