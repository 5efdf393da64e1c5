"""Writes generated objects through REST and through each package, and requires that the same is stored.

usage: properties.py CASES NODE_PROGRAM

CASES is the number of valid writes for each kind. Runs on the cluster of $KUBECONFIG. $PROPTEST_RNG_SEED selects other objects.
"""

import base64
import copy
import json
import os
import random
import subprocess
import sys
from pathlib import Path
from typing import Any

import kubernetes
import requests
import yaml
from forestay import ApiError, Client, Config, CustomObject, to_json
from forestay.apps.v1 import Deployment
from forestay.batch.v1 import CronJob
from forestay.coordination.v1 import Lease
from forestay.core.v1 import Namespace, PodTemplate, Secret, Service
from forestay.json import resource_of

ROUTES = ("rest", "python", "typescript")
MANAGER = "property"
TEXTS = ["", "a", "no", "1e3", 'ü"\\\n😀', "\x7f\x85\u2028"]
# By protobuf type: int64, int32, bool and string.
VALUES: dict[int, list[Any]] = {3: [0, 1, 700], 5: [0, 1, 7], 8: [False, False, True], 9: ["", "", "", "a"]}
# Messages whose fields appear in the parent's JSON object.
INLINED = ("volume_source", "handler", "local_object_reference")


class Thing(CustomObject, api_version="test.example.com/v1", plural="things"):
    pass


KINDS: list[Any] = [Deployment, CronJob, PodTemplate, Service, Secret, Lease, Thing]
SEEDS = yaml.safe_load(Path(__file__).with_name("seeds.yaml").read_text())


def any_json(depth: int) -> Any:
    if depth == 0:
        return random.choice([False, True, 0, -1, 0.5, [], {}, *TEXTS])
    return {key: random.choice([any_json(depth - 1), [any_json(0)]]) for key in random.sample(["a_b", "aB", "json", "é"], 2)}


def mutate(descriptor: Any, document: dict[str, Any]) -> None:
    """Sets some of the scalar fields that the document lacks, at any depth."""
    for field in descriptor.fields:
        value = document.get(field.json_name)
        if field.name in INLINED:
            mutate(field.message_type, document)
        elif value is None:
            if field.type in VALUES and not field.is_repeated and random.random() < (0.3 if field.type == 8 else 0.08):
                document[field.json_name] = random.choice(VALUES[field.type])
        elif field.message_type and field.name != "metadata" and not field.message_type.GetOptions().map_entry:
            for element in value if field.is_repeated else [value]:
                if isinstance(element, dict):
                    mutate(field.message_type, element)


def generate(kind: Any, name: str) -> dict[str, Any]:
    if kind is Thing:
        document = {"spec": any_json(2), "other": any_json(0)}
    else:
        document = copy.deepcopy(SEEDS[kind.__name__])
        mutate(kind.DESCRIPTOR, document)
    return {**document, "metadata": {"name": name, "annotations": {"text": random.choice(TEXTS)}}}


def arguments(descriptor: Any, document: Any) -> dict[str, Any]:
    """The constructor arguments that a user would write for this JSON."""
    if descriptor.name == "Quantity":
        return {"string": document}
    if descriptor.name == "IntOrString":
        return {"type": 1, "str_val": document} if isinstance(document, str) else {"int_val": document}

    def single(field: Any, value: Any) -> Any:
        if field.message_type:
            return arguments(field.message_type, value)
        return base64.b64decode(value) if field.type == field.TYPE_BYTES else value

    found: dict[str, Any] = {}
    for field in descriptor.fields:
        value = document if field.name in INLINED else document.get(field.json_name)
        if value is None:
            continue
        if field.is_repeated and isinstance(value, dict):
            found[field.name] = {key: single(field.message_type.fields_by_name["value"], value[key]) for key in value}
        else:
            found[field.name] = [single(field, element) for element in value] if field.is_repeated else single(field, value)
    return found


class Routes:
    """Each route writes to the namespace of its name, and returns the reason of a failure or ""."""

    def __init__(self, client: Client, node: subprocess.Popen[str]) -> None:
        self.client, self.node = client, node
        config: Any = kubernetes.config.new_client_from_config().configuration
        self.server, self.session = config.host, requests.Session()
        self.session.trust_env = False
        self.session.verify, self.session.cert = config.ssl_ca_cert, (config.cert_file, config.key_file)

    def url(self, kind: Any, namespace: str) -> str:
        resource = resource_of(kind)
        group = f"apis/{resource.group}" if resource.group else "api"
        return f"{self.server}/{group}/{resource.version}/namespaces/{namespace}/{resource.plural}"

    def rest(self, verb: str, kind: Any, document: dict[str, Any]) -> str:
        url, body = self.url(kind, "rest"), {**to_json(kind()), **document}
        if verb == "create":
            response = self.session.post(f"{url}?fieldManager={MANAGER}", json=body)
        else:
            url += f"/{document['metadata']['name']}?fieldManager={MANAGER}&force=true"
            response = self.session.patch(url, json=body, headers={"Content-Type": "application/apply-patch+yaml"})
        return "" if response.ok else str(response.json().get("reason", "Unknown"))

    def python(self, verb: str, kind: Any, document: dict[str, Any]) -> str:
        object = kind(**(document if kind is Thing else arguments(kind.DESCRIPTOR, document)))
        object.metadata.namespace = "python"
        try:
            self.client.create(object) if verb == "create" else self.client.apply(object, force=True)
        except ApiError as error:
            return error.reason or "Unknown"
        return ""

    def typescript(self, verb: str, kind: Any, document: dict[str, Any]) -> str:
        assert self.node.stdin and self.node.stdout
        print(json.dumps([verb, kind.__name__, document]), file=self.node.stdin, flush=True)
        return str(json.loads(self.node.stdout.readline()))

    def stored(self, kind: Any, namespace: str, name: str) -> Any:
        """The object and the fields that the writer owns, without what controllers and clocks add."""
        object = self.session.get(f"{self.url(kind, namespace)}/{name}").json()
        metadata = object["metadata"]
        owned = {entry["operation"]: entry["fieldsV1"] for entry in metadata["managedFields"] if entry["manager"] == MANAGER}
        return {**object, "status": None, "metadata": [metadata["annotations"]["text"], owned]}


def check(routes: Routes, verb: str, kind: Any, name: str) -> bool:
    """Returns whether the object was valid."""
    document = generate(kind, name)
    results = {route: getattr(routes, route)(verb, kind, document) or routes.stored(kind, route, name) for route in ROUTES}
    for route, result in results.items():
        assert result == results["rest"], f"{verb} {document}\nrest: {results['rest']}\n{route}: {result}"
    return isinstance(results["rest"], dict)


def main() -> None:
    random.seed(os.environ.get("PROPTEST_RNG_SEED", "0"))
    with (
        Client(Config.from_kubeconfig(), MANAGER) as client,
        subprocess.Popen(["node", sys.argv[2], MANAGER], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as node,
    ):
        client.on_warning = lambda _: None
        for route in ROUTES:
            client.apply(Namespace(metadata={"name": route}))
        routes = Routes(client, node)
        # The create owns its fields separately, so an apply that drops a zero leaves the old value.
        verbs, wanted = ("create", "apply", "apply"), int(sys.argv[1])
        for kind in KINDS:
            valid: list[bool] = []
            while sum(valid) < wanted:
                assert len(valid) < 20 * wanted, f"too few generated objects of kind {kind.__name__} are valid"
                valid += [check(routes, verb, kind, f"case-{len(valid)}") for verb in verbs]
            print(f"{kind.__name__}: {sum(valid)} writes stored alike, {valid.count(False)} rejected alike")


main()
