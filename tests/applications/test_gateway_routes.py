"""Ingresses, host name ownership, and the built-in Gateway API CRDs."""

import base64
import http.client
import json
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import yaml
from harness import Cluster, Namespace, StartCluster, consistently, eventually

GROUP = "gateway.networking.k8s.io"
SHARED = [{"namespace": "kube-system", "name": "forestay"}]
BACKEND = """
apiVersion: v1
kind: ConfigMap
metadata: {name: echo}
data:
  default.conf: 'server { listen 80; listen 81; return 200 "$server_port $request_uri"; }'
---
apiVersion: v1
kind: Pod
metadata: {name: echo, labels: {app: echo}}
spec:
  containers: [{name: nginx, image: "nginx:1", volumeMounts: [{name: config, mountPath: /etc/nginx/conf.d}]}]
  volumes: [{name: config, configMap: {name: echo}}]
---
apiVersion: v1
kind: Service
metadata: {name: echo}
spec: {selector: {app: echo}, ports: [{name: main, port: 80}, {name: canary, port: 81}]}
"""
POLICY = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: echo}
spec:
  podSelector: {}
  ingress:
    - from:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}
          podSelector: {matchLabels: {app.kubernetes.io/name: forestay-gateway}}
"""


def fetch(cluster: Cluster, host: str, path: str = "/", **headers: str) -> tuple[int, str]:
    """Returns the status, and the location or body."""
    with closing(http.client.HTTPConnection(cluster.address, timeout=20)) as connection:
        connection.request("GET", path, headers={"Host": host, **headers})
        response = connection.getresponse()
        return response.status, response.getheader("Location") or response.read().decode()


def ingress(name: str, host: str, path: str, annotations: dict[str, str], port: str = "main") -> dict[str, Any]:
    rule = {"path": path, "pathType": "ImplementationSpecific", "backend": {"service": {"name": "echo", "port": {"name": port}}}}
    qualified = {f"nginx.ingress.kubernetes.io/{key}": value for key, value in annotations.items()}
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": name, "annotations": qualified},
        "spec": {"rules": [{"host": host, "http": {"paths": [rule]}}]},
    }


def resource(kind: str, spec: dict[str, Any], name: str = "test") -> dict[str, Any]:
    return {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def redirecting_route(host: str, target: str) -> dict[str, Any]:
    rules = [{"filters": [{"type": "RequestRedirect", "requestRedirect": {"hostname": target}}]}]
    return resource("HTTPRoute", {"parentRefs": SHARED, "hostnames": [host], "rules": rules})


def test_ingresses_are_served_with_their_annotations(cluster: Cluster, ns: Namespace) -> None:
    host = f"{ns.name}.test"
    ingresses = [
        ingress("main", host, "/", {"app-root": "/start", "proxy-buffering": "on", "from-to-www-redirect": "true"}),
        ingress("canary", host, "/", {"canary": "true", "canary-by-cookie": "new"}, port="canary"),
        ingress("api", host, "/api(/|$)(.*)", {"rewrite-target": "/v2/$2"}),
        ingress("office", host, "/office", {"whitelist-source-range": "203.0.113.0/24"}),
        ingress("admin", host, "/admin", {"auth-type": "basic"}),
        ingress("secure", host, "/secure", {"force-ssl-redirect": "true"}),
    ]
    ns.apply(f"{BACKEND}---\n{yaml.safe_dump_all(ingresses)}")
    eventually(lambda: fetch(cluster, host, "/page") == (200, "80 /page"))
    eventually(lambda: fetch(cluster, host, "/secure") == (308, f"https://{host}/secure"))
    eventually(lambda: fetch(cluster, host, "/page", Cookie="new=always") == (200, "81 /page"))
    eventually(lambda: fetch(cluster, host, "/API/users?id=1") == (200, "80 /v2/users?id=1"))
    eventually(lambda: [fetch(cluster, host, path)[0] for path in ("/office", "/admin")] == [403, 503])
    assert fetch(cluster, host) == (302, "/start")
    assert fetch(cluster, f"www.{host}", "/page") == (308, f"http://{host}/page")
    eventually(lambda: ns.get("ingress/main")["status"]["loadBalancer"] == {"ingress": [{"ip": cluster.address}]})
    eventually(lambda: "proxy-buffering is ignored" in ns.stay("get", "events").out)
    eventually(lambda: "auth-type cannot be ignored" in ns.stay("get", "events").out)
    assert "gateway-" not in ns.stay("history").out


def test_logins_protect_ingresses_and_routes(cluster: Cluster, ns: Namespace) -> None:
    def statuses(name: str, password: str) -> list[int]:
        logins = [base64.b64encode(f"user:{text}".encode()).decode() for text in ("wrong", password)]
        return [fetch(cluster, f"{name}.{ns.name}.test", Authorization=f"Basic {login}")[0] for login in logins]

    ns.stay("create", "secret", "generic", "users", "--from-literal=auth=user:$apr1$saltsalt$GnyJTOzCngxCpTPh9YCE6/")
    basic = ingress("basic", f"basic.{ns.name}.test", "/", {"auth-type": "basic", "auth-secret": "users"})
    echo = {"name": "echo", "port": 80}
    external = {"type": "ExternalAuth", "externalAuth": {"protocol": "HTTP", "backendRef": echo}}
    rule = {"backendRefs": [echo], "filters": [external]}
    route = resource("HTTPRoute", {"parentRefs": SHARED, "hostnames": [f"route.{ns.name}.test"], "rules": [rule]}, "echo")
    ns.apply(f"{BACKEND}---\n{yaml.safe_dump_all([basic, route])}")
    eventually(lambda: statuses("basic", "example") == [401, 200])
    expose = ("expose", "service/echo", f"--host=route.{ns.name}.test", "--basic-auth=user", "--wait=false")
    # The first attempt can conflict with a status update.
    eventually(lambda: ns.stay(*expose, "--password-stdin", stdin="chosen\n"))
    assert "secret/echo-basic-auth unchanged" in ns.stay(*expose).out
    eventually(lambda: statuses("route", "chosen") == [401, 200])


def test_isolated_pod_is_served_only_if_a_policy_admits_the_gateway(cluster: Cluster, ns: Namespace) -> None:
    host = f"{ns.name}.test"
    ns.apply(f"{BACKEND}---\n{yaml.safe_dump(ingress('main', host, '/', {}))}")
    eventually(lambda: fetch(cluster, host)[0] == 200)
    ns.apply(POLICY.replace("forestay-gateway", "other"))
    eventually(lambda: fetch(cluster, host)[0] == 502)
    ns.apply(POLICY)
    eventually(lambda: fetch(cluster, host)[0] == 200)
    assert "no such pods exist" not in ns.stay("why", "service/echo", check=False).text


def test_host_stays_with_its_namespace_until_it_is_released(cluster: Cluster, ns: Namespace) -> None:
    host = f"{ns.name}.test"
    with cluster.namespace() as other:
        eventually(lambda: other.apply(redirecting_route(f"{other.name}.test", "other.test")))
        ns.apply(redirecting_route(host, "owner.test"))
        eventually(lambda: host in cluster.stay("get", "configmaps", "-n", "kube-system", "-o", "json").out)
        other.apply(redirecting_route(host, "other.test"))
        eventually(lambda: "HostnameConflict" in json.dumps(other.get("httproute/test")))
        eventually(lambda: fetch(cluster, host) == (302, "http://owner.test/"))
        ns.stay("delete", "httproute/test")
        eventually(lambda: fetch(cluster, host) == (302, "http://other.test/"))


def test_definitions_reject_invalid_routes(cluster: Cluster, ns: Namespace) -> None:
    eventually(lambda: len(cluster.kubectl("api-resources", "--api-group", GROUP, "-o", "name").out.split()) == 10)
    rewrite = {"type": "URLRewrite", "urlRewrite": {"path": {"type": "ReplacePrefixMatch", "replacePrefixMatch": "/"}}}
    rules: dict[str, dict[str, Any]] = {
        "requires a port": {"backendRefs": [{"name": "web"}]},
        "must not contain //": {"matches": [{"path": {"value": "/a/../b"}}]},
        "the field that type names": {"filters": [{"type": "RequestMirror"}]},
        "requires a single match": {"matches": [{"path": {"type": "Exact"}}], "filters": [rewrite]},
        "must not exceed request": {"timeouts": {"request": "1s", "backendRequest": "2s"}},
    }
    result = ns.apply(resource("HTTPRoute", {"rules": list(rules.values())}), check=False)
    assert [message for message in rules if message not in result.text] == []


@pytest.mark.long
def test_passthrough_and_backend_tls_reach_an_https_backend(cluster: Cluster, ns: Namespace, tmp_path: Path) -> None:
    host, crt, key = f"{ns.name}.test", tmp_path / "tls.crt", tmp_path / "tls.key"
    cluster.run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={host}", "-out", crt, "-keyout", key)
    config, *others = yaml.safe_load_all(BACKEND)
    tls = "listen 80 ssl; ssl_certificate conf.d/crt; ssl_certificate_key conf.d/key;"
    config["data"] = {"default.conf": f"server {{ {tls} return 200 $scheme; }}", "crt": crt.read_text(), "key": key.read_text()}
    ingresses = [
        ingress("through", host, "/", {"ssl-passthrough": "true"}),
        ingress("unverified", f"a.{host}", "/", {"backend-protocol": "HTTPS"}),
        ingress("verified", f"b.{host}", "/", {"backend-protocol": "HTTPS", "proxy-ssl-verify": "on"}),
    ]
    ns.apply(yaml.safe_dump_all([config, *others, *ingresses]))
    curl = ("curl", "-sS", "--noproxy", "*", "--cacert", str(crt), "--resolve", f"{host}:443:{cluster.address}")
    eventually(lambda: cluster.run(*curl, f"https://{host}").out == "https")
    eventually(lambda: fetch(cluster, f"a.{host}") == (200, "https"))
    eventually(lambda: fetch(cluster, f"b.{host}")[0] == 502)
    assert fetch(cluster, host) == (308, f"https://{host}/")


@pytest.mark.long
def test_applied_definitions_replace_the_built_in_ones_for_good(start_cluster: StartCluster) -> None:
    cluster = start_cluster("--runtime", "fake", "--gateway=true")
    eventually(lambda: len(cluster.items("crds")) == 10)
    name = f"httproutes.{GROUP}"
    definition = cluster.get("crd", name)
    del definition["status"], definition["spec"]["versions"][1]
    definition["metadata"] = {"name": name, "annotations": {"api-approved.kubernetes.io": "https://example.test"}}
    cluster.kubectl("apply", "--server-side", "-f", "-", stdin=json.dumps(definition))
    cluster.stay("delete", "crd", f"tcproutes.{GROUP}")
    cluster.restart()
    cluster.apply(redirecting_route("shop.test", "other.test"))
    eventually(lambda: cluster.get("httproute/test").get("status"))
    consistently(lambda: len(cluster.items("crds")) == 9 and cluster.get("crd", name)["spec"] == definition["spec"], 2)
    assert "gateway-controller" not in cluster.stay("history", "-A").out
