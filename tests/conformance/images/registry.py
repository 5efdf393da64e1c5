"""A registry on loopback with selectable behaviors. A second port acts as its CDN."""

import base64
import json
import threading
from collections import Counter
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

from oci import Repository

LOGIN = "ann", "secret"
BASIC = "Basic " + base64.b64encode(":".join(LOGIN).encode()).decode()
# A generated case combines one behavior of each group.
GROUPS = [
    ["open", "basic", "bearer", "bearer-login", "bearer-access-token", "bearer-own-scope", "bearer-loose-challenge"],
    ["direct", "cdn", "moved", "relative-redirect"],
    ["plain", "no-digest-header", "no-length", "head-405", "type-with-charset", "folded-header", "spaced-header"],
    ["whole", "cut-once", "cut-often", "cut-without-ranges"],
]
FAULTS = ["manifest-429", "manifest-408", "manifest-503", "layer-429", "layer-503", "head-404", "missing-layer", "denied"]
FAULTS += ["wrong-manifest", "wrong-config", "wrong-layer", "redirect-loop", "bearer-post-only", "bearer-expiring"]


@dataclass
class Session:
    repository: Repository
    behaviors: list[str]
    requests: Counter[str] = field(default_factory=Counter)
    attempts: Counter[str] = field(default_factory=Counter)


class Handler(BaseHTTPRequestHandler):
    session: Session
    hosts: list[str] = []
    subject = ""

    def log_message(self, format: str, *args: object) -> None:
        pass

    def handle(self) -> None:
        try:
            if self.rfile.peek(1)[:1] == b"\x16":  # type: ignore[attr-defined]
                self.wfile.write(b"HTTP/1.0 400 No TLS\r\n\r\n")
            else:
                super().handle()
        except ConnectionError:
            pass

    def has(self, prefix: str) -> bool:
        return any(behavior.startswith(prefix) for behavior in self.session.behaviors)

    def reply(self, code: int, body: bytes = b"", headers: dict[str, str] | None = None, cut: int | None = None) -> None:
        self.session.requests[f"{self.command} {self.subject} {code}"] += 1
        self.send_response(code)
        if cut or not self.has("no-length"):
            self.send_header("Content-Length", str(len(body)))
        if self.has("folded-header"):
            self.send_header("X-Policy", "a;\r\n b")
        if self.has("spaced-header"):
            self.send_header("X Served By", "a")
        for name, value in (headers or {}).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body[:cut])

    def token(self) -> str:
        has_expired = self.has("bearer-expiring") and self.session.requests["GET manifest 200"] > 0
        return f"{self.headers['Host']}-{has_expired}"

    def do_POST(self) -> None:
        self.subject = "token"
        form = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        if self.has("bearer-post-only") and form.get("password") == [LOGIN[1]]:
            return self.reply(200, json.dumps({"access_token": self.token()}).encode())
        self.reply(404)

    def grant(self, is_cdn: bool) -> None:
        self.subject = "token"
        scopes = parse_qs(urlsplit(self.path).query).get("scope", [])
        lacks_scope = self.has("bearer-own-scope") and "repository:other:pull" not in scopes
        lacks_login = self.has("bearer-login") and self.headers["Authorization"] != BASIC
        if not is_cdn and (lacks_scope or lacks_login or self.has("bearer-post-only")):
            return self.reply(401)
        self.reply(200, json.dumps({"access_token" if self.has("bearer-access") else "token": self.token()}).encode())

    def challenge(self, is_cdn: bool) -> str | None:
        given = self.headers["Authorization"]
        if self.has("basic") and not is_cdn and given != BASIC:
            return 'Basic realm="test"'
        if not self.has("moved" if is_cdn else "bearer") or given == f"Bearer {self.token()}":
            return None
        realm = f"http://{self.headers['Host']}/token"
        if self.has("bearer-loose-challenge"):
            return f'bearer Realm="{realm}", service=test, scope=repository:a/b:pull'
        scope = "other" if self.has("bearer-own-scope") else self.session.repository.name
        return f'Bearer realm="{realm}",service="test",scope="repository:{scope}:pull"'

    def do_HEAD(self) -> None:
        self.do_GET()

    def do_GET(self) -> None:
        path, repository, is_cdn = urlsplit(self.path).path, self.session.repository, self.headers["Host"] == self.hosts[1]
        if path == "/token":
            return self.grant(is_cdn)
        if f"/{repository.name}/" not in path:
            # A late request of the previous case.
            return self.send_error(404)
        name = path.rsplit("/", 1)[1] if ":" in path else repository.top["digest"]
        kind, data = repository.blobs.get(name, ("", b""))
        self.subject = "manifest" if "/manifests/" in path else "config" if kind.endswith("json") else "layer"
        if not is_cdn and (self.has("moved") or self.has("cdn") and self.subject != "manifest" and not self.challenge(False)):
            self.reply(307, headers={"Location": f"http://{self.hosts[1]}{path}"})
        elif challenge := self.challenge(is_cdn):
            self.reply(401, headers={"WWW-Authenticate": challenge})
        elif self.has("redirect-loop") or self.has("relative-redirect") and "?" not in self.path:
            self.reply(302, headers={"Location": path + "?from=http://a/b"})
        elif code := self.failure() if kind else 404:
            self.reply(code, headers={"Retry-After": "0"})
        else:
            self.content(name, kind, data)

    def failure(self) -> int | None:
        self.session.attempts[self.subject] += 1
        for code in 404, 405, 408, 429, 503:
            if self.has(f"{self.subject}-{code}") and self.session.attempts[self.subject] == 1:
                return code
            if self.has(f"head-{code}") and self.command == "HEAD":
                return code
        return 403 if self.has("denied") else 404 if self.has(f"missing-{self.subject}") else None

    def content(self, name: str, kind: str, data: bytes) -> None:
        headers = {"Content-Type": kind + "; charset=utf-8" * self.has("type-with-charset")}
        if not self.has("no-digest-header"):
            headers["Docker-Content-Digest"] = name
        if self.has(f"wrong-{self.subject}"):
            data = data.replace(b" ", b"\t")
        start = 0 if self.has("cut-without-ranges") else int(self.headers.get("Range", "bytes=0-")[6:].split("-")[0])
        if start:
            headers["Content-Range"] = f"bytes {start}-{len(data) - 1}/{len(data)}"
        is_cut = self.subject == "layer" and (self.has("cut-often") or self.has("cut") and self.session.attempts["layer"] == 1)
        self.reply(206 if start else 200, data[start:], headers, len(data) // 8 + 1 if is_cut else None)


def serve(session: Session) -> str:
    """Serves this session instead of the previous one. Returns the registry's address."""
    Handler.session = session
    while len(Handler.hosts) < 2:
        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        Handler.hosts.append(f"127.0.0.1:{server.server_port}")
    return Handler.hosts[0]
