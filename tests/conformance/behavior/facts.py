"""Reduces objects to lines that do not depend on chance, time or the machine."""

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator

from paths import Json

# Only the presence of these fields is compared.
OPAQUE = re.compile(
    r"(Time|Timestamp|[uU]id|UID|ID|Revision|resourceVersion|hash|-time|startedAt|finishedAt"
    r"|conditions\[.*\]\.message|waiting\.message|status\.message)$"
)
# Fields that controllers do not write, or whose presence depends on timing.
OMITTED = re.compile(
    r"metadata\.(name|namespace|generateName|generation|managedFields|uid|resourceVersion|creationTimestamp)$|kind$|apiVersion$"
)
# The parts of `spec` that controllers and admission write.
SPECS = {
    "Pod": ["nodeName", "hostname", "subdomain", "tolerations", "priority"],
    "ReplicaSet": ["replicas", "minReadySeconds"],
    "PersistentVolume": ["claimRef"],
    "PersistentVolumeClaim": ["volumeName"],
}
ALWAYS_GENERATED = {"ControllerRevision", "EndpointSlice"}
# Events that report a conflict or a stale cache.
RACES = re.compile(r"the object has been modified|failed to sync \w+ cache|Precondition failed|already exists|kube-root-ca")


def flatten(value: Json, path: str) -> Iterator[str]:
    if value in (None, [], {}) or OMITTED.match(path):
        return
    if OPAQUE.search(path):
        yield f"{path} is set" if value else f"{path} is empty"
    elif isinstance(value, dict):
        for key, item in value.items():
            if not (key in ("type", "name") and path.endswith(f"[{item}]")):
                yield from flatten(item, f"{path}.{key}".lstrip("."))
    elif isinstance(value, list):
        for item in value:
            key = (
                item.get("type") or item.get("name") or item.get("targetRef", {}).get("name", "")
                if isinstance(item, dict)
                else ""
            )
            yield from flatten(item, f"{path}[{key}]")
    else:
        yield f"{path} = {json.dumps(value)}"


def of_object(item: Json) -> Iterator[str]:
    kind, metadata = item["kind"], item["metadata"]
    if kind in ("Node", "Namespace", "Event") or metadata["name"] in ("default", "kube-root-ca.crt"):
        return
    spec = {key: item["spec"].get(key) for key in SPECS.get(kind, [])}
    title = f"{kind} {alias(item)}"
    yield f"{title} exists"
    for line in flatten(item | {"spec": spec, "data": None, "binaryData": None}, ""):
        if match := re.fullmatch(r"(.*observedGeneration) = (\d+)", line):
            yield f"{title} {match[1]} is {'current' if int(match[2]) == metadata.get('generation') else 'old'}"
        else:
            yield f"{title} {line}"


def alias(item: Json) -> str:
    """Replaces the random part of a name with the `version` label."""
    metadata = item["metadata"]
    labels = metadata.get("labels", {})
    is_generated = "generateName" in metadata or "pod-template-hash" in labels or item["kind"] in ALWAYS_GENERATED
    if not is_generated or "apps.kubernetes.io/pod-index" in labels:
        return str(metadata["name"])
    index = labels.get("batch.kubernetes.io/job-completion-index", "")
    return f"{metadata['name'].split('-')[0]}-*{labels.get('version', '')}{index}"


def of_events(objects: list[Json]) -> set[str]:
    events = [item for item in objects if item["kind"] == "Event" and not RACES.search(item.get("message", ""))]
    return {f"Event {event['involvedObject']['kind']} {event['type']} {event['reason']}" for event in events}


def normalize(lines: Iterable[str], objects: list[Json]) -> list[str]:
    text = "\n".join(lines)
    for item in sorted(objects, key=lambda item: -len(item["metadata"]["name"])):
        if item["kind"] != "Event":
            text = text.replace(item["metadata"]["name"], alias(item))
    for pattern, replacement in [
        (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "UID"),
        (r"kube-api-access-\w+", "kube-api-access"),
        (r"10\.244\.\d+\.\d+", "POD_IP"),
        (r"10\.96\.(?!0\.10?\b)\d+\.\d+", "SERVICE_IP"),
        (r"[ \t]+", " "),
    ]:
        text = re.sub(pattern, replacement, text)
    return sorted(line if count == 1 else f"{line} ({count} times)" for line, count in Counter(text.splitlines()).items())


def is_in_transition(objects: list[Json], expects_exit: bool) -> bool:
    """Whether a node is still working on a pod, even if nothing has changed for a while."""
    is_blocked = any(re.search(r"Failed(Mount|CreatePodSandBox)$", event) for event in of_events(objects))
    for pod in objects:
        if pod["kind"] == "Pod" and pod["spec"].get("nodeName") == "node-1":
            status = pod["status"]
            containers = status.get("initContainerStatuses", []) + status.get("containerStatuses", [])
            states = {
                state.get("reason", name) if name == "waiting" else name
                for item in containers
                for name, state in item["state"].items()
            }
            idle = {"PodInitializing", "terminated", *(["running"] if expects_exit else [])}
            is_starting = (states <= idle or states & {"ContainerCreating", "CrashLoopBackOff"}) and not is_blocked
            conditions = {item["type"]: item["status"] for item in status.get("conditions", [])}
            has_sandbox = conditions.get("PodReadyToStartContainers") == "True"
            is_busy = has_sandbox if status["phase"] in ("Failed", "Succeeded") else is_starting or not states
            if is_busy or pod["metadata"].get("deletionGracePeriodSeconds"):
                return True
    return False
