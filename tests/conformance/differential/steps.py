"""Turns the steps of a suite into requests, and sends them. README.md has the keys of a step."""
import json
import re
import time
import urllib.parse

import paths
from client import Client, Failure, Request, Response
from paths import Json

Step = dict[str, Json]

METHODS = ("get", "post", "put", "patch", "delete", "head", "options")
KEYS = {*METHODS, "name", "query", "body", "merge", "set", "text", "type", "headers", "as", "groups", "save", "until", "events"}
KEYS |= {"select", "ignore", "sort", "compare"}
MEDIA_TYPES = {
    "merge": "application/merge-patch+json",
    "json": "application/json-patch+json",
    "strategic": "application/strategic-merge-patch+json",
    "apply": "application/apply-patch+yaml",
}
REFERENCE = re.compile(r"\$\(([\w-]+)((?:\.[^.()]+)*)\)")
UNTIL_SECONDS_MAX = 30


def expand(node: Json, values: dict[str, Json]) -> Json:
    """Replaces each `$(NAME.PATH)` whose name is known."""

    def value(reference: re.Match[str]) -> Json:
        if reference[1] not in values:
            return reference[0]
        return paths.get(values[reference[1]], paths.parse(reference[2])[1:])

    def text(reference: re.Match[str]) -> str:
        found = value(reference)
        return found if isinstance(found, str) else paths.compact(found)

    if isinstance(node, dict):
        return {expand(key, values): expand(inner, values) for key, inner in node.items()}
    if isinstance(node, list | tuple):
        return [expand(element, values) for element in node]
    if not isinstance(node, str) or "$(" not in node:
        return node
    whole = REFERENCE.fullmatch(node)
    return value(whole) if whole else REFERENCE.sub(text, node)


def as_list(value: Json) -> list[Json]:
    return value if isinstance(value, list) else [] if value is None else [value]


def is_dry_run(step: Step) -> bool:
    """Whether later steps are the same without this one."""
    return "save" not in step and any("dryRun=All" in step.get(method, "") for method in METHODS)


def to_request(step: Step) -> Request:
    method = next(method for method in METHODS if method in step)
    path = urllib.parse.quote(step[method], safe="%/:=&?~+!$,;'@()*[]")
    if "query" in step:
        query = [(key, as_text(value)) for key, values in step["query"].items() for value in as_list(values)]
        path += ("&" if "?" in path else "?") + urllib.parse.urlencode(query)
    headers = [(name, as_text(value)) for name, values in step.get("headers", {}).items() for value in as_list(values)]
    headers += [("Impersonate-User", user) for user in as_list(step.get("as"))]
    headers += [("Impersonate-Group", group) for group in as_list(step.get("groups"))]
    body = None
    if "text" in step:
        body = as_text(step["text"]).encode()
    elif "body" in step:
        merged = paths.merge(step["body"], step["merge"]) if "merge" in step else step["body"]
        body = json.dumps(paths.edit(merged, step.get("set", []))).encode()
    media_type = step.get("type", "application/json")
    if body is not None and media_type and not any(name.lower() == "content-type" for name, _ in headers):
        headers.append(("Content-Type", MEDIA_TYPES.get(media_type) or media_type))
    return Request(method.upper(), path, headers, body, step.get("events"))


def as_text(value: Json) -> str:
    return value if isinstance(value, str) else paths.compact(value)


def holds(condition: Json, response: Response) -> bool:
    if isinstance(condition, int):
        return response.code == condition
    return all(paths.get(response.body, paths.parse(path)) == value for path, value in condition.items())


class Session:
    """One suite on one server."""

    def __init__(self, client: Client, namespace: str, values: dict[str, Json]) -> None:
        self.client = client
        self.values = {"ns": namespace, **values}
        for collection, name in (("namespaces", namespace), (f"namespaces/{namespace}/serviceaccounts", "default")):
            _, response = self.send({"post": f"/api/v1/{collection}", "body": {"metadata": {"name": name}}})
            # A cluster with controllers creates the ServiceAccount itself.
            if response.code != 201 and (response.code, name) != (409, "default"):
                raise Failure(f"cannot create {collection}/{name}: {response.text}")

    def send(self, step: Step) -> tuple[Request, Response]:
        step = expand(step, self.values)
        request, deadline = to_request(step), time.monotonic() + UNTIL_SECONDS_MAX
        response = self.client.send(request)
        while "until" in step and not holds(step["until"], response) and time.monotonic() < deadline:
            time.sleep(0.05)
            response = self.client.send(request)
        if "save" in step:
            self.values[step["save"]] = response.body
        return request, response
