"""Services that move between manual Endpoints and a selector."""

import json

from harness import Namespace, eventually


def test_service_gains_and_loses_a_selector(ns: Namespace) -> None:
    def listed() -> list[str]:
        return [endpoint["addresses"][0] for found in ns.items("endpointslices") for endpoint in found.get("endpoints") or []]

    def select(selector: dict[str, str] | None) -> None:
        ns.kubectl("patch", "service", "db", "-p", json.dumps({"spec": {"selector": selector}}))

    for name in ("old", "new"):
        ns.kubectl("run", name, "--image=busybox:1", "--command", "--", "httpd", "-f", "-p", "8080")
    ns.wait_ready("pod/old", "pod/new")
    old, new = (ns.get(f"pod/{name}")["status"]["podIP"] for name in ("old", "new"))
    db = {"apiVersion": "v1", "metadata": {"name": "db"}}
    manual = json.dumps({**db, "kind": "Endpoints", "subsets": [{"addresses": [{"ip": old}], "ports": [{"port": 8080}]}]})
    ns.apply({**db, "kind": "Service", "spec": {"ports": [{"port": 8080}]}})
    ns.apply(manual)
    eventually(lambda: listed() == [old])

    select({"run": "new"})
    eventually(lambda: listed() == [new])

    select(None)
    eventually(lambda: listed() == [new, new])
    ns.kubectl("patch", "endpoints", "db", "--type=merge", "-p", manual)
    ns.kubectl("delete", "endpointslices", "-l", "endpointslice.kubernetes.io/managed-by=endpointslice-controller.k8s.io")
    eventually(lambda: listed() == [old])

    ns.kubectl("patch", "endpoints", "db", "--type=merge", "-p", '{"metadata":{"labels":null}}')
    ns.kubectl("label", "endpoints", "db", "owner=user")
    eventually(lambda: ns.items("endpointslices", "-l", "owner=user"))
    ns.kubectl("delete", "service", "db")
    eventually(lambda: not ns.items("endpoints"))
