"""One connection to an API server."""
import base64
import contextlib
import http.client
import json
import pathlib
import ssl
import tempfile
import urllib.parse
from dataclasses import dataclass, field

import yaml
from paths import Json

REQUEST_SECONDS_MAX = 60
WATCH_SILENCE_SECONDS_MAX = 5


class Failure(Exception):
    """The run cannot go on. The text is for the user."""


@dataclass(frozen=True)
class Endpoint:
    url: str
    token: str = ""
    # PEM. Without an authority the server is not verified.
    authority: str = ""
    certificate_and_key: str = ""


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    headers: list[tuple[str, str]] = field(default_factory=list)
    body: bytes | None = None
    # Of a watch: how many to read.
    events: int | None = None


@dataclass(frozen=True)
class Response:
    """The code is 0 where the server did not answer."""

    code: int
    headers: list[tuple[str, str]]
    text: str
    # None unless the text is JSON.
    body: Json

    def header(self, name: str) -> list[str]:
        return [value for key, value in self.headers if key.lower() == name.lower()]


def read_kubeconfig(file: pathlib.Path) -> Endpoint:
    config = yaml.safe_load(file.read_text())

    def named(kind: str, name: str) -> Json:
        return next(entry[kind] for entry in config[f"{kind}s"] if entry["name"] == name)

    def pem(section: Json, key: str) -> str:
        if f"{key}-data" in section:
            return base64.b64decode(section[f"{key}-data"]).decode()
        return (file.parent / str(section[key])).read_text() if key in section else ""

    context = named("context", config["current-context"])
    cluster, user = named("cluster", context["cluster"]), named("user", context["user"])
    identity = f"{pem(user, 'client-certificate')}\n{pem(user, 'client-key')}".strip()
    if not identity and "token" not in user:
        raise Failure(f"{file}: the user needs a token or a client certificate")
    authority = pem(cluster, "certificate-authority")
    if not authority and not cluster.get("insecure-skip-tls-verify"):
        raise Failure(f"{file}: the cluster needs a certificate-authority")
    return Endpoint(cluster["server"], user.get("token", ""), authority, identity)


class Client:
    def __init__(self, endpoint: Endpoint) -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if endpoint.authority:
            context.load_verify_locations(cadata=endpoint.authority)
        else:
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if endpoint.certificate_and_key:
            with tempfile.NamedTemporaryFile("w") as file:
                file.write(endpoint.certificate_and_key)
                file.flush()
                context.load_cert_chain(file.name)
        host = urllib.parse.urlparse(endpoint.url).netloc
        self.connection = http.client.HTTPSConnection(host, context=context, timeout=REQUEST_SECONDS_MAX)
        self.headers = [("User-Agent", "differential")]
        if endpoint.token:
            self.headers.append(("Authorization", f"Bearer {endpoint.token}"))

    def get(self, path: str) -> Response:
        return self.send(Request("GET", path))

    def send(self, request: Request) -> Response:
        try:
            return self.exchange(request)
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            return Response(0, [], f"no answer: {error!r}", None)

    def exchange(self, request: Request) -> Response:
        given = {name.lower() for name, _ in request.headers}
        headers = [header for header in self.headers if header[0].lower() not in given] + request.headers
        if request.body is not None:
            headers.append(("Content-Length", str(len(request.body))))
        self.connection.putrequest(request.method, request.path, skip_accept_encoding=True)
        for name, value in headers:
            self.connection.putheader(name, value)
        # A server may refuse a large body before it has read it all.
        with contextlib.suppress(BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
            self.connection.endheaders(request.body)
        socket = self.connection.sock
        response = self.connection.getresponse()
        if request.events is not None and response.status == 200:
            socket.settimeout(WATCH_SILENCE_SECONDS_MAX)
            events = read_events(response, request.events)
            self.connection.close()
            return Response(200, response.getheaders(), "", events)
        text = response.read().decode(errors="replace")
        # It may also close the connection without saying so.
        if response.status == 413 or len(request.body or b"") > 200_000:
            self.connection.close()
        return Response(response.status, response.getheaders(), text, parse(text))


def read_events(response: http.client.HTTPResponse, count: int) -> list[Json]:
    events: list[Json] = []
    with contextlib.suppress(TimeoutError):
        while len(events) < count and (line := response.readline()):
            events.append(parse(line.decode(errors="replace")))
    return events


def parse(text: str) -> Json:
    try:
        return json.loads(text)
    except ValueError:
        return None
