"""Records the suite of a kind: what is done with each seed, and which cases are worth keeping."""
import collections
import functools
import re

import paths
import probes
from client import Client, Failure, Response
from explore import Explorer, Outcome, Place
from openapi import Resource, find_resource
from paths import Edit, Json
from steps import Session, Step, expand, to_request
from suites import Recorder, Recording, Suite

# Of the cases that change one field and get the same answer.
ALIKE_MAX = 2
# Of the pairs that are accepted without a warning, one in so many is kept.
ACCEPTED_PAIRS_STRIDE = 5
# What differs between kinds. The scenario `metadata` has the rest.
METADATA_ON_CREATE: list[tuple[str, Json]] = [
    *(("name", name) for name in (None, "a.b", "A_b:c", "1a", "x" * 64, "x" * 254, "a%b")),
    ("labels", {probes.BAD_TEXT: "a"}),
    ("finalizers", ["a"]),
    ("generation", 5),
]
METADATA_ON_UPDATE: list[tuple[str, Json]] = [
    ("labels", {"a": "b"}),
    ("annotations", {"a": "b"}),
    ("finalizers", ["a"]),
    ("resourceVersion", None),
]


def record(suite: Suite, client: Client) -> Recording:
    seeds = expand(suite.seeds, {"ns": suite.namespace})
    if len({seed["seed"] for seed in seeds}) != len(seeds):
        raise Failure("two seeds have the same name")
    find = functools.cache(lambda api_version: find_resource(client, api_version, suite.name, suite.namespace))
    for seed in seeds:
        name = seed["seed"] if find(seed["object"]["apiVersion"]).is_namespaced else f"{suite.namespace}-{seed['seed']}"
        seed["object"] = paths.merge({"metadata": {"name": name.lower()}}, seed["object"])
    session = Session(client, suite.namespace, {f"seed-{index}": seed["object"] for index, seed in enumerate(seeds)})
    generator = Generator(Recorder(suite, session))
    for index, seed in enumerate(seeds):
        generator.record_seed(seed, f"$(seed-{index})", find(seed["object"]["apiVersion"]))
    return generator.recorder.recording


class Generator:
    def __init__(self, recorder: Recorder) -> None:
        self.recorder = recorder
        self.explored: dict[str, set[str]] = collections.defaultdict(set)
        self.alike = collections.Counter[Json]()
        self.outcomes: dict[tuple[str, bytes | None], Outcome] = {}
        self.versions: set[str] = set()

    def record_seed(self, seed: Json, reference: str, resource: Resource) -> None:
        is_first = seed["object"]["apiVersion"] not in self.versions
        self.versions.add(seed["object"]["apiVersion"])
        path = f"{resource.path}/{seed['object']['metadata']['name']}"
        shared = {"ignore": seed["ignore"]} if "ignore" in seed else {}

        def step(verb: str, **keys: Json) -> Step:
            return {"name": f"{seed['seed']} {verb}", **keys, **shared}

        verbs = seed.get("verbs", ["create", "update", "status"])
        if "create" in verbs:
            create = step("create", post=f"{resource.path}?dryRun=All", body=reference)
            self.record_verb(seed, resource, create, "create", METADATA_ON_CREATE if is_first else [])
        self.prepare(step("store", post=resource.path, body=reference, save="stored"))
        if "until" in seed:
            self.prepare(step("settle", get=path, until=seed["until"], save="stored"))
        if "status" in seed:
            status = {"status": seed["status"]}
            self.prepare(step("store status", put=f"{path}/status", body="$(stored)", merge=status, save="stored"))
        if "update" in verbs:
            update = step("update", put=f"{path}?dryRun=All", body="$(stored)")
            self.recorder.record(update | {"name": f"{seed['seed']} replace", "body": reference})
            self.record_verb(seed, resource, update, "update", METADATA_ON_UPDATE if is_first else [])
        if "status" in verbs and resource.has_status and (is_first or "status" in seed):
            update = step("status", put=f"{path}/status?dryRun=All", body="$(stored)")
            self.record_verb(seed, resource, update, "status", METADATA_ON_UPDATE if is_first else [])
        self.recorder.record(step("delete", delete=path) | {"compare": ["code"]})

    def prepare(self, step: Step) -> None:
        response = self.recorder.record(step)
        if response.code >= 300:
            raise Failure(f"{step['name']}: {response.text}")

    def record_verb(self, seed: Json, resource: Resource, template: Step, verb: str, metadata: list[tuple[str, Json]]) -> None:
        for field, value in metadata:
            edit = (("metadata", field), value)
            self.recorder.record(template | {"name": f"{template['name']} {describe([edit])}", "set": [edit]})
        if verb == "create" and metadata:
            generated = {"metadata": {"name": None, "generateName": "a-"}}
            self.recorder.record(template | {"name": f"{template['name']} generateName", "merge": generated})
        for name, patch in seed.get("cases", {}).items():
            if (verb == "status") == ("status" in patch):
                self.recorder.record(template | {"name": f"{template['name']} {name}", "merge": patch})
        if verb != "status" and "status" in seed:
            self.recorder.record(template | {"name": f"{template['name']} with status", "merge": {"status": seed["status"]}})
        base = expand(template["body"], self.recorder.session.values)
        explored = set() if "only" in seed or "deep" in seed else self.explored[f"{verb} {seed['object']['apiVersion']}"]
        explorer = Explorer(seed, base, functools.partial(self.attempt, template, verb), explored, verb == "update")
        for field, of in resource.type.fields.items():
            if field not in ("apiVersion", "kind", "metadata") and (field == "status") == (verb == "status"):
                explorer.explore(Place((field,), of, resource.type, is_brief=verb == "update"))
        if verb != "update":
            explorer.try_pairs()

    def attempt(self, template: Step, verb: str, edits: list[Edit], named: int) -> Outcome:
        step = template | {"name": f"{template['name']} {describe(edits[-named:])}", "set": edits}
        request = to_request(expand(step, self.recorder.session.values))
        if (request.path, request.body) in self.outcomes:
            return self.outcomes[request.path, request.body]
        response = self.recorder.session.client.send(request)
        if response.code == 409:
            raise Failure(f"{step['name']}: {response.text} If the server changes the object, the seed needs `until`.")
        if response.code < 500 and self.is_new(verb, edits[-named:], response):
            self.recorder.keep(step, response)
        causes = {f"{cause.get('field')} {cause.get('reason')}" for cause in causes_of(response)}
        outcome = Outcome(frozenset(), "")
        if response.code >= 300:
            outcome = Outcome(frozenset(causes or {str(response.code)}), str(paths.get(response.body, ("message",))))
        self.outcomes[request.path, request.body] = outcome
        return outcome

    def is_new(self, verb: str, edits: list[Edit], response: Response) -> bool:
        """Whether the case teaches something that those before it do not."""
        is_accepted = response.code < 300
        if is_accepted:
            gist = [paths.get(response.body, path) == value for path, value in edits] + response.header("Warning")
        else:
            causes = causes_of(response)
            gist = sorted({f"{cause.get('field')} {without_values(cause.get('message', ''))}" for cause in causes})
        answer = (verb, response.code, paths.compact(gist))
        if len(edits) > 1:
            self.alike[answer] += 1
            is_plain = is_accepted and gist == [True, True]
            return self.alike[answer] % ACCEPTED_PAIRS_STRIDE == 1 if is_plain else self.alike[answer] <= ALIKE_MAX
        # Another seed has had this answer to this value.
        same = (answer, paths.compact(edits))
        self.alike[same] += 1
        if self.alike[same] > 1:
            return False
        self.alike[answer, edits[0][0]] += 1
        return is_accepted or self.alike[answer, edits[0][0]] <= ALIKE_MAX


def causes_of(response: Response) -> list[Json]:
    return paths.get(response.body, ("details", "causes")) or []


def describe(edits: list[Edit]) -> str:
    return " and ".join(f"{paths.show(path)}={paths.compact(value, 60)}" for path, value in edits)


def without_values(message: str) -> str:
    return re.sub(r'"[^"]*"|-?\d+|\{.*\}', "", message.partition("\n")[0])
