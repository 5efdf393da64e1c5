"""A release is judged by its Services and routes, and `stay top routes` shows their requests."""

import json
from typing import Any

import pytest
from harness import Namespace, Result, eventually

SERVER = r"""
mkdir -p /tmp/cgi-bin; cd /tmp/cgi-bin
page() { printf '#!/bin/sh\nprintf "Status: %s Test\\r\\nContent-Length: 0\\r\\n\\r\\n"\n' $2 > $1; chmod +x $1; }
page index.cgi $STATUS; page crash 500
exec httpd -f -p 8080 -h /tmp
"""


def manifest(
    ns: Namespace, port: int = 8080, app: str = "web", backend: str = "web", status: int = 200, deny: bool = False
) -> str:
    container: dict[str, Any] = {"name": "web", "image": "busybox:1", "command": ["sh", "-c", SERVER]}
    container["env"] = [{"name": "STATUS", "value": str(status)}]
    container["readinessProbe"] = {"tcpSocket": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 5}
    template = {"metadata": {"labels": {"app": "web"}}, "spec": {"terminationGracePeriodSeconds": 0, "containers": [container]}}
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": backend, "port": {"number": 80}}}}
    objects: list[tuple[str, str, dict[str, Any]]] = [
        ("apps/v1", "Deployment", {"selector": {"matchLabels": {"app": "web"}}, "template": template}),
        ("v1", "Service", {"selector": {"app": app}, "ports": [{"port": 80, "targetPort": port}]}),
        # The name is not in DNS, which must not fail a release.
        ("networking.k8s.io/v1", "Ingress", {"rules": [{"host": f"{ns.name}.test", "http": {"paths": [path]}}]}),
    ]
    if deny:
        objects.append(("networking.k8s.io/v1", "NetworkPolicy", {"podSelector": {}}))
    items = [{"apiVersion": version, "kind": kind, "metadata": {"name": "web"}, "spec": spec} for version, kind, spec in objects]
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": items})


def release(ns: Namespace, code: int, timeout: str = "2m", **changes: Any) -> Result:
    flags = ("--atomic", "--wait", "--stable-for=0s", f"--timeout={timeout}")
    result = ns.stay("apply", *flags, "-f", "-", stdin=manifest(ns, **changes), check=False)
    assert result.code == code, result.text
    return result


def visit(ns: Namespace, path: str = "/") -> str:
    flags = ("-sSkL", "--connect-to", f"::{ns.cluster.address}:", "-o", "/dev/null", "-w", "%{http_code}")
    return ns.cluster.run("curl", *flags, f"http://{ns.name}.test{path}").out


def deploy(ns: Namespace) -> None:
    release(ns, 0)
    eventually(lambda: visit(ns) == "200")


def test_wrong_target_port_is_predicted_and_rolled_back(ns: Namespace) -> None:
    deploy(ns)
    assert visit(ns, "/cgi-bin/crash?token=1") == "500"
    eventually(lambda: "/cgi-bin/crash got status 500" in ns.stay("top", "routes", "web").out)
    assert "nothing is listening" in ns.stay("plan", "-f", "-", stdin=manifest(ns, port=8081), check=False).out
    failed = release(ns, 1, "5s", port=8081).err
    assert "ingress/web stopped working" in failed and "ready again" in failed, failed
    assert visit(ns) == "200"


@pytest.mark.long
@pytest.mark.parametrize(
    "mistake", [{"app": "wbe"}, {"backend": "wbe"}, {"status": 500}, {"status": 404}, {"deny": True}], ids=str
)
def test_release_that_breaks_the_url_is_rolled_back(ns: Namespace, mistake: dict[str, Any]) -> None:
    deploy(ns)
    assert "stopped working" in release(ns, 1, **mistake).err
    eventually(lambda: visit(ns) == "200")


@pytest.mark.long
def test_errors_of_visitors_and_earlier_errors_do_not_fail_a_release(ns: Namespace) -> None:
    deploy(ns)
    assert {visit(ns, "/cgi-bin/crash") for _ in range(20)} == {"500"}
    assert "does not work" not in release(ns, 0, status=202).err
    ns.stay("apply", "-f", "-", stdin=manifest(ns, backend="wbe"))
    eventually(lambda: visit(ns) == "500")
    assert "ingress/web does not work yet" in release(ns, 0, backend="wbe", status=201).err


@pytest.mark.long
def test_undo_has_the_same_verdict(ns: Namespace) -> None:
    deploy(ns)
    flags = ("--wait", "--stable-for=0s", "--timeout=10s")
    assert "--wait has no effect" in ns.stay("apply", "--wait", "-f", "-", stdin=manifest(ns, port=8081)).err
    deploy(ns)
    undone = ns.stay("undo", "service/web", "--yes", *flags, check=False)
    assert undone.code == 1 and "stopped working" in undone.err, undone.text


@pytest.mark.long
def test_pruning_a_service_that_is_in_use_is_rolled_back(ns: Namespace) -> None:
    deploy(ns)
    ns.stay("run", "client", "--image=busybox:1", "--env=API_URL=http://web:80", "--command", "--", "sleep", "1d")
    ns.wait_ready("pod/client")
    objects = json.loads(manifest(ns))
    objects["items"] = [item for item in objects["items"] if item["kind"] != "Service"]
    flags = ("--atomic", "--wait", "--stable-for=0s", "--timeout=10s", "--prune", "--all", "--prune-allowlist=core/v1/Service")
    failed = ns.stay("apply", *flags, "-f", "-", stdin=json.dumps(objects), check=False).err
    assert "ingress/web stopped working" in failed and "pod/client is configured to use" in failed, failed
    eventually(lambda: visit(ns) == "200")
