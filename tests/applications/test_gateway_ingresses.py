"""The Ingresses of real charts, and the same requests through nginx and the gateway."""

import base64
import http.client
import socket
import ssl
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import yaml
from harness import Cluster, Namespace, eventually

FILES = Path(__file__).parent / "ingresses"
BACKENDS = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
        - name: nginx
          image: "nginx:1"
          readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
          volumeMounts: [{name: config, mountPath: /etc/nginx/conf.d}]
      volumes: [{name: config, secret: {secretName: site}}]
"""
SERVICES = {"web": {80: 80, 81: 81, 443: 443}, "other": {80: 82}, "both": {80: 80}}
PASSWORD = {"Authorization": "Basic " + base64.b64encode(b"ann:example").decode()}
WRONG_PASSWORD = {"Authorization": "Basic " + base64.b64encode(b"ann:wrong").decode()}
SESSION = {"Cookie": "session=ann"}
TARGETS = """
/ /a? /a?b=1&b=%20+%2f /a;b=c /bucket//key /signature/https://images.test/a.png /caf%c3%a9 /a%2Fb /%7Ea
/files/.%2Fa.txt /a?q={a:[1]}
/api /api/ /API/Users?id=1 /api/a%20b /api/a%3Fb /api/a//b /apiary /find/a /find/a?page=2
/basic /BASIC //basic /%62asic /a/../basic /external //external
""".split()
REQUESTS: list[tuple[str, str, dict[str, str]]] = [
    *(("GET", target, {}) for target in TARGETS),
    ("GET", "/", PASSWORD | {"X-Forwarded-Host": "other.test", "X-Forwarded-Proto": "https"}),
    ("GET", "/basic/a?b", PASSWORD),
    ("GET", "/basic", WRONG_PASSWORD),
    ("GET", "/basic", {"Authorization": "Basic !"}),
    ("GET", "/external//a%20b?c=d&e", SESSION | {"Authorization": "Bearer token"}),
    ("POST", "/external", SESSION),
    ("GET", "/external", SESSION | {"Remote-User": "root", "Remote-Groups": "admins", "X-Original-URL": "http://other.test/"}),
    ("GET", "/external", {"Cookie": "session=denied"}),
    ("GET", "/external", {"Cookie": "session=broken"}),
]
# The chart, the request's path, and the port and path at the backend.
ROUTED = [
    *((name, "/a", "80 /a") for name in "immich gitea harbor jellyfin cert-manager mastodon rancher sentry".split()),
    *((name, "/a", "80 /a") for name in "sonarqube uptime-kuma collabora vaultwarden".split()),
    *((name, "/a", "443 /a") for name in "argocd dashboard portainer minio rook".split()),
    ("zitadel", "/a", "81 /a"),
    ("harbor", "/v2/a", "82 /v2/a"),
    ("grafana", "/grafana/login", "80 /login"),
    ("keycloak", "/auth/realms", "80 /auth/realms"),
    ("mastodon", "/api/v1/streaming", "82 /api/v1/streaming"),
    ("sentry", "/api/12/envelope", "82 /api/12/envelope"),
]


@dataclass
class Response:
    status: int
    # Empty unless the status is 200, because error pages differ between proxies.
    body: str
    challenge: str
    cookie: str
    headers: http.client.HTTPMessage = field(compare=False, repr=False)


def send(address: str, port: int, host: str, method: str, target: str, headers: dict[str, str]) -> Response:
    with closing(http.client.HTTPConnection(host)) as connection:
        connection.sock = socket.create_connection((address, port), timeout=20)
        if port == 443:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            connection.sock = context.wrap_socket(connection.sock, server_hostname=host)
        connection.request(method, target, b"body" if method == "POST" else None, headers)
        response = connection.getresponse()
        body = response.read().decode() if response.status == 200 else ""
        challenge, cookie = (response.getheader(name, "") for name in ("WWW-Authenticate", "Set-Cookie"))
        return Response(response.status, body, challenge, cookie, response.headers)


def manifest(kind: str, name: str, **fields: Any) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, **fields}


@dataclass
class Site:
    address: str
    ns: Namespace

    def host(self, name: str) -> str:
        return f"{name}.{self.ns.name}.test"

    def get(self, name: str, target: str = "/", headers: dict[str, str] | None = None, port: int = 443) -> Response:
        return send(self.address, port, self.host(name), "GET", target, headers or {})

    def charts(self) -> dict[str, Any]:
        return dict(yaml.safe_load((FILES / "charts.yaml").read_text().replace("NAMESPACE", self.ns.name)))

    def apply(self, charts: dict[str, Any]) -> None:
        self.ns.apply(yaml.safe_dump_all(self.ingress(name, chart) for name, chart in charts.items()))

    def ingress(self, name: str, chart: dict[str, Any]) -> dict[str, Any]:
        host, annotations = self.host(chart.get("host", name)), chart.get("annotations", {})
        qualified = {key if "/" in key else f"nginx.ingress.kubernetes.io/{key}": value for key, value in annotations.items()}
        paths = [
            {"path": path, "pathType": kind, "backend": {"service": {"name": service, "port": {"number": port}}}}
            for path, kind, service, port in chart["paths"]
        ]
        tls = [{"hosts": [host], "secretName": chart["tls"]}] if "tls" in chart else []
        spec = {"rules": [{"host": host, "http": {"paths": paths}}], "tls": tls}
        return manifest(
            "Ingress", name, apiVersion="networking.k8s.io/v1", metadata={"name": name, "annotations": qualified}, spec=spec
        )


def only(path: str) -> list[tuple[str, str, str, int]]:
    return [(path, "ImplementationSpecific", "web", 80)]


@pytest.fixture(scope="module")
def site(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with cluster.namespace() as ns:
        directory = tmp_path_factory.mktemp("tls")
        crt, key = directory / "tls.crt", directory / "tls.key"
        names = ("-subj", "/CN=site", "-addext", f"subjectAltName=DNS:*.{ns.name}.test")
        cluster.run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *names, "-out", crt, "-keyout", key)
        hashed = cluster.run("openssl", "passwd", "-apr1", "example").out.strip()
        users = {"auth": f"ann:{hashed}\n"}
        files = {path.name: path.read_text().replace("NAMESPACE", ns.name) for path in (crt, key, FILES / "default.conf")}
        secrets = {"site": files | users, "users": users, "tenants": {"ann": hashed}}
        objects = [manifest("Secret", name, stringData=data) for name, data in secrets.items()]
        for name, targets in SERVICES.items():
            ports = [{"name": f"p{port}", "port": port, "targetPort": target} for port, target in targets.items()]
            objects.append(manifest("Service", name, spec={"selector": {"app": "web"}, "ports": ports}))
        ns.apply(f"{yaml.safe_dump_all(objects)}---{BACKENDS}")
        ns.wait_ready("deployment/web")
        yield Site(cluster.address, ns)


def test_servers_receive_the_same_requests_as_behind_nginx(site: Site) -> None:
    url = f"http://web.{site.ns.name}.svc.cluster.local/check?group=staff"
    paths: dict[str, dict[str, str]] = {
        "/api(/|$)(.*)": {"rewrite-target": "/v2/$2"},
        "/find/(.*)": {"rewrite-target": "/search?q=$1"},
        "/basic": {"auth-type": "basic", "auth-secret": "users", "auth-realm": "Login"},
        "/external": {"auth-url": url, "auth-response-headers": "Remote-User, Remote-Groups, X-Seen"},
        "/": {},
    }
    site.apply(
        {
            f"oracle-{index}": {"host": "oracle", "paths": only(path), "annotations": paths[path]}
            for index, path in enumerate(paths)
        }
    )
    eventually(
        lambda: all(site.get("oracle", path, PASSWORD | SESSION, 80).status == 200 for path in ("/", "/basic", "/external"))
    )
    eventually(lambda: [site.get("oracle", path, port=80).status for path in ("/basic", "/external")] == [401, 401])
    eventually(lambda: all(path not in site.get("oracle", path, port=80).body for path in ("/api", "/find/a")))
    nginx, host = site.ns.items("pods")[0]["status"]["podIP"], site.host("oracle")
    results = [(request, send(nginx, 8080, host, *request), send(site.address, 80, host, *request)) for request in REQUESTS]
    differences = [
        f"{request}\n  nginx: {expected}\n  gateway: {actual}" for request, expected, actual in results if expected != actual
    ]
    assert not differences, "\n".join(differences)
    # The known difference: the gateway percent-encodes quotes in a query.
    assert site.get("oracle", '/?q={"a":1}', port=80).body.startswith("80 /?q={%22a%22:1} ")


def test_charts_are_served_without_edits(site: Site) -> None:
    site.apply({name: chart for name, chart in site.charts().items() if name not in ("nextcloud", "loki")})

    def is_routed() -> bool:
        assert [name for name, path, expected in ROUTED if not site.get(name, path).body.startswith(f"{expected} ")] == []
        return True

    eventually(is_routed)
    eventually(lambda: site.get("keycloak", "/auth/admin").status == 403)
    eventually(lambda: site.get("cert-manager", "/.well-known/acme-challenge/tok", port=80).body.startswith("82 "))
    eventually(lambda: [site.get("longhorn", "/", headers).status for headers in ({}, PASSWORD)] == [401, 200])
    eventually(lambda: "user=ann" in site.get("authelia", "/", SESSION).body)
    assert site.get("authelia").headers["Location"].startswith("https://login.charts.test?rm=GET&rd=https")
    eventually(lambda: site.get("oauth2-proxy", "/", SESSION).status == 200)
    assert (
        site.get("oauth2-proxy", "/a?b&c").headers["Location"]
        == f"https://{site.host('oauth2-proxy')}/oauth2/start?rd=%2Fa%3Fb%26c"
    )
    eventually(lambda: len({site.get("collabora", f"/?WOPISrc={index}").headers["X-Pod"] for index in range(30)}) == 2)
    assert len({site.get("collabora", f"/{index}?WOPISrc=a").headers["X-Pod"] for index in range(12)}) == 1
    eventually(lambda: any(site.get("vaultwarden").status == 429 for _ in range(300)))


@pytest.mark.long
def test_remedies_replace_the_snippets_of_charts(site: Site) -> None:
    charts = {name: site.charts()[name] for name in ("nextcloud", "loki")}
    site.apply(charts)
    eventually(lambda: [site.get(name).status for name in charts] == [503, 503])
    eventually(lambda: "permanent-redirect" in str(site.ns.get("ingress/nextcloud")))
    eventually(lambda: "basic-auth-user-header" in str(site.ns.get("ingress/loki")))

    del charts["nextcloud"]["annotations"]["server-snippet"], charts["loki"]["annotations"]["configuration-snippet"]
    charts["loki"]["annotations"]["forestay.dev/basic-auth-user-header"] = "X-Scope-OrgID"
    dav = f"https://{site.host('nextcloud')}/remote.php/dav"
    charts["caldav"] = {"host": "nextcloud", "paths": only("/.well-known/caldav"), "annotations": {"permanent-redirect": dav}}
    site.apply(charts)
    eventually(
        lambda: site.get("nextcloud").status == 200 and site.get("nextcloud", "/.well-known/caldav").headers["Location"] == dav
    )
    eventually(lambda: "org=ann" in site.get("loki", "/", PASSWORD | {"X-Scope-OrgID": "other"}).body)


def test_host_without_its_secret_has_https_and_optional_hsts(site: Site) -> None:
    chart: dict[str, Any] = {"paths": only("/"), "tls": "absent"}
    site.apply({"missing": chart})
    eventually(lambda: [site.get("missing", port=port).status for port in (80, 443)] == [308, 200])
    assert "Strict-Transport-Security" not in site.get("missing").headers
    site.apply({"missing": chart | {"annotations": {"forestay.dev/hsts": "max-age=60"}}})
    eventually(lambda: site.get("missing").headers["Strict-Transport-Security"] == "max-age=60")


@pytest.mark.long
def test_why_offers_to_adopt_an_ingress_with_a_stale_address(site: Site) -> None:
    site.apply({"stale": {"paths": only("/")}})
    eventually(lambda: site.get("stale").status == 200)
    status = '{"status": {"loadBalancer": {"ingress": [{"hostname": "removed.invalid"}]}}}'
    site.ns.kubectl("patch", "ingress/stale", "--subresource=status", "--type=merge", "-p", status)
    eventually(lambda: site.get("stale", port=80).status == 404)
    patch = '{"spec":{"ingressClassName":"forestay"}}'
    eventually(lambda: patch in site.ns.stay("why", "ingress/stale", check=False).text)
    site.ns.stay("patch", "ingress/stale", "-p", patch)
    eventually(lambda: site.get("stale", port=80).status == 200)
