"""Reduces a response to what its step compares."""
import re

import paths
from client import Response
from paths import Json
from steps import Step, as_list

# `code`, and those of `warnings`, `reason`, `causes`, `message`, `details`, `body`, `text` and `headers` that apply.
# `note` is for the reader of a report, and is not compared.
Answer = dict[str, Json]

NOTE_LENGTH_MAX = 500
NOT_HEADERS = {"message", "details", "managedFields", "text", "code", "nothing"}


def reduce(step: Step, response: Response) -> Answer:
    compare, body = as_list(step.get("compare")), response.body
    if "nothing" in compare:
        return {}
    answer: Answer = {"code": response.code}
    is_error = not 200 <= response.code < 300
    is_status = isinstance(body, dict) and body.get("kind") == "Status"
    if is_error:
        answer["note"] = shorten(str(body.get("message", "")) if is_status else response.text)
    if compare == ["code"]:
        return answer
    if warnings := response.header("Warning"):
        answer["warnings"] = sorted(re.sub(r'^299 - "(.*)"$', lambda found: unescape(found[1]), text) for text in warnings)
    if headers := {name: response.header(name) for name in compare if name not in NOT_HEADERS}:
        answer["headers"] = headers
    if "text" in compare:
        answer["text"] = response.text
    elif is_error and is_status:
        answer |= reduce_error(body, compare)
    elif body is not None:
        answer["body"] = reduce_body(step, body if "managedFields" in compare else without_managed_fields(body))
    return answer


def reduce_error(status: Json, compare: list[str]) -> Answer:
    details = status.get("details") or {}
    causes = {f"{cause.get('field', '')} {cause.get('reason', '')}" for cause in details.get("causes", [])}
    answer: Answer = {"reason": status.get("reason", ""), "causes": sorted(cause.replace("FieldValue", "") for cause in causes)}
    if "message" in compare:
        answer["message"] = status.get("message", "")
    if "details" in compare:
        answer["details"] = {key: value for key, value in details.items() if key != "causes"}
    return answer


def reduce_body(step: Step, body: Json) -> Json:
    for path in as_list(step.get("ignore")):
        body = paths.remove(body, paths.parse(path))
    for path in as_list(step.get("sort")):
        body = paths.sort(body, paths.parse(path))
    if "select" in step:
        return {paths.show(path): paths.get(body, path) for path in map(paths.parse, as_list(step["select"]))}
    return body


def without_managed_fields(node: Json) -> Json:
    """Of an object, and of those in a list, a table or the events of a watch."""
    if isinstance(node, list):
        return [without_managed_fields(element) for element in node]
    if not isinstance(node, dict):
        return node
    inner = {key: without_managed_fields(node[key]) for key in ("items", "rows", "object") if key in node}
    return paths.remove({**node, **inner}, ("metadata", "managedFields"))


def without_additions_of_openshift(answer: Answer) -> Answer:
    """OpenShift's build of kube-apiserver adds a source to the volume with a pod's token."""

    def walk(node: Json) -> Json:
        if isinstance(node, dict):
            return {key: walk(inner) for key, inner in node.items()}
        if isinstance(node, list):
            return [walk(element) for element in node if paths.get(element, ("configMap", "name")) != added]
        return node

    added = "openshift-service-ca.crt"
    return dict(walk(answer)) if added in paths.compact(answer) else answer


def unescape(text: str) -> str:
    return re.sub(r"\\(.)", r"\1", text)


def shorten(text: str) -> str:
    text = re.sub(r"(.)\1{30,}", r"\1\1\1...", text)
    return text if len(text) <= NOTE_LENGTH_MAX else f"{text[:NOTE_LENGTH_MAX]}..."
