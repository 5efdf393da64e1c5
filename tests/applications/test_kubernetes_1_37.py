"""What Kubernetes 1.37 adds, which the recordings of 1.36 cannot cover. The API server's unit tests cover pod specs."""

import json
from typing import Any

import yaml
from harness import Namespace, eventually

UNSUPPORTED = "is ignored because Forestay does not support this field"
CONTAINERS = "containers: [{name: app, image: 'busybox:1', command: [sleep, '600']}]"


def manifest(api_version: str, kind: str, name: str, body: str) -> dict[str, Any]:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **yaml.safe_load(body)}


def test_unsupported_fields_are_dropped_with_a_warning(ns: Namespace) -> None:
    pod = "{restartPolicy: Never, volumes: [{name: v, emptyDir: {mode: 0}}], " + CONTAINERS + "}"
    devices = "{requests: [{name: a, exactly: {deviceClassName: a, derivedAttributes: [{name: a.b/c, expression: '1'}]}}]}"
    for api_version, kind, body, fields in [
        ("v1", "Pod", f"spec: {pod}", "mode"),
        ("batch/v1", "Job", "spec: {scheduling: {schedulingPolicy: {}}, template: {spec: " + pod + "}}", "scheduling mode"),
        ("v1", "Node", "spec: {podPreemptionPolicy: {disableResizePreemption: [a]}}", "podPreemptionPolicy"),
        ("storage.k8s.io/v1", "CSINode", "status: {storageHealth: [{name: a}]}", "storageHealth"),
        ("resource.k8s.io/v1", "ResourceClaim", "spec: {devices: " + devices + "}", "derivedAttributes"),
        (
            "resource.k8s.io/v1",
            "ResourceSlice",
            """spec: {driver: a.b, allNodes: true, pool: {name: a, resourceSliceCount: 1},
                      partitionTypeAttribute: a.b/c, skipNodeOperations: ['*'],
                      devices: [{name: a, nodeAllocatableResources: {cpu: {}},
                                 consumesCounters: [{counterSet: a, counters: {a: {value: '1'}}, compatibilityGroups: [a]}]}]}""",
            "partitionTypeAttribute skipNodeOperations nodeAllocatableResources compatibilityGroups",
        ),
    ]:
        text = json.dumps(manifest(api_version, kind, ns.name, body))
        created = ns.stay("create", "--dry-run=server", "-ojson", "-f", "-", stdin=text)
        for field in fields.split():
            assert f".{field}: {UNSUPPORTED}" in created.err and f'"{field}"' not in created.out, created.text
    # Go clients of 1.37 always send this.
    ns.apply(manifest("storage.k8s.io/v1", "CSINode", ns.name, "status: {}"), "--dry-run=server")

    ns.apply(manifest("v1", "Pod", "gated", "spec: {schedulingGates: [name: a], " + CONTAINERS + "}"))
    patch = json.dumps({"status": {"volumeHealth": [{"name": "a"}]}})
    assert f"volumeHealth: {UNSUPPORTED}" in ns.kubectl("patch", "pod/gated", "--subresource=status", "-p", patch).err
    assert "volumeHealth" not in ns.get("pod/gated")["status"]

    request = json.dumps(manifest("authentication.k8s.io/v1", "TokenRequest", "default", "spec: {attestations: {a: [b]}}"))
    path = f"/api/v1/namespaces/{ns.name}/serviceaccounts/default/token"
    assert f"attestations: {UNSUPPORTED}" in ns.kubectl("create", "--raw", path, "-f", "-", stdin=request).err


def test_autoscaler_conditions_report_their_generation(ns: Namespace) -> None:
    def observed() -> list[int]:
        status = ns.get("hpa/web")["status"]
        return [part.get("observedGeneration") for part in [status, *status.get("conditions", [])]]

    spec = "spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: missing}}"
    ns.apply(manifest("autoscaling/v2", "HorizontalPodAutoscaler", "web", spec))
    eventually(lambda: observed() == [1, 1])
    ns.stay("patch", "hpa/web", "-p", '{"spec": {"maxReplicas": 3}}')
    eventually(lambda: observed() == [2, 2])


def test_device_taint_rule_previews_evicts_and_blocks_scheduling(ns: Namespace) -> None:
    name, rule, long_ago = ns.name, f"devicetaintrule/{ns.name}", "2020-01-01T00:00:00Z"

    def apply(kind: str, name: str, **spec: Any) -> None:
        ns.apply({"apiVersion": "resource.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})

    def start(pod: str, device: str, *tolerations: dict[str, Any]) -> None:
        selectors = [{"cel": {"expression": f"device.attributes['{name}'].id == '{device}'"}}]
        request = {"name": "r", "exactly": {"deviceClassName": name, "selectors": selectors, "tolerations": tolerations}}
        apply("ResourceClaim", pod, devices={"requests": [request]})
        ns.apply(manifest("v1", "Pod", pod, f"spec: {{resourceClaims: [{{name: a, resourceClaimName: {pod}}}], {CONTAINERS}}}"))

    def placed() -> set[str]:
        pods = [pod for pod in ns.items("pods") if "deletionTimestamp" not in pod["metadata"]]
        return {pod["metadata"]["name"] for pod in pods if "nodeName" in pod["spec"]}

    def wait_for_status(target: str, text: str) -> None:
        eventually(lambda: text in json.dumps(ns.get(target)["status"]))

    try:
        apply("DeviceClass", name, selectors=[{"cel": {"expression": f"device.driver == '{name}'"}}])
        for pool, ids in [("broken", "abcd"), ("healthy", "e")]:
            devices = [{"name": device, "attributes": {"id": {"string": device}}} for device in ids]
            published = {"name": pool, "resourceSliceCount": 1}
            apply("ResourceSlice", f"{name}-{pool}", driver=name, allNodes=True, pool=published, devices=devices)
        apply("DeviceTaintRule", f"{name}-no-selector", taint={"key": "repair", "effect": "NoExecute"})
        start("intolerant", "a")
        start("tolerant", "b", {"operator": "Exists"})
        start("for-an-hour", "c", {"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 3600})
        start("elsewhere", "e")
        eventually(lambda: len(placed()) == 4)

        taint = {"key": "repair", "effect": "None", "timeAdded": long_ago}
        apply("DeviceTaintRule", name, deviceSelector={"driver": name, "pool": "broken"}, taint=taint)
        wait_for_status(rule, "Selected devices: 4. Pods that NoExecute would evict: 2.")
        assert len(placed()) == 4

        # The new effect resets timeAdded, so the hour starts now.
        ns.stay("patch", rule, "-p", json.dumps({"spec": {"taint": {"effect": "NoExecute"}}}))
        wait_for_status(rule, "Pods left to evict: 1.")
        assert placed() == {"tolerant", "for-an-hour", "elsewhere"}
        ns.stay("delete", "pod/for-an-hour", "--wait=false")
        wait_for_status(rule, "Completed")

        start("late", "d")
        wait_for_status("pod/late", "Unschedulable")
        assert "devicetaintrules" in ns.stay("why", "pod/late", check=False).text
        ns.stay("delete", rule)
        eventually(lambda: "late" in placed())
    finally:
        slices = [f"resourceslice/{name}-{pool}" for pool in ("broken", "healthy")]
        ns.stay("delete", "--ignore-not-found", rule, f"{rule}-no-selector", f"deviceclass/{name}", *slices)
