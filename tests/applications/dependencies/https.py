"""A mock HTTPS server in the private network of the cluster's machine."""

import json
import ssl
import threading
from abc import abstractmethod
from base64 import b64encode
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from socketserver import TCPServer
from typing import Any, NamedTuple

from harness import Cluster
from harness.process import Host

from .base import Dependency, Fault


class Call(NamedTuple):
    method: str
    path: str
    body: bytes


class HttpsDependency(Dependency):
    port: int
    content_type = "application/json"

    def __init__(self, parent: Path) -> None:
        super().__init__(parent)
        self.server: Server | None = None
        self.host = f"{Cluster.address}:{self.port}"
        self.url = f"https://{self.host}"
        self.certificate, key = self.directory / "tls.crt", self.directory / "tls.key"
        options = f"-x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN={self.name}".split()
        options.append(f"-addext=subjectAltName=IP:{Cluster.address}")
        Host().run("openssl", "req", *options, "-keyout", key, "-out", self.certificate)
        self.client_config = {"url": self.url, "caBundle": b64encode(self.certificate.read_bytes()).decode()}
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(self.certificate, key)

    def set_fault(self, fault: Fault | None) -> None:
        super().set_fault(fault)
        if fault == Fault.DOWN and self.server:
            self.server.shutdown()
            self.server.server_close()
            self.server = None
        elif fault != Fault.DOWN and not self.server:
            with self.cluster.network():
                self.server = Server(self)
            threading.Thread(target=self.server.serve_forever, args=(0.1,), daemon=True).start()

    @abstractmethod
    def respond(self, call: Call) -> object:
        """Returns bytes, a value to encode as JSON, or None for 404."""

    def nonsense(self, call: Call) -> object:
        return b"<!DOCTYPE html><h1>It works!\xff"


class Server(ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self, mock: HttpsDependency) -> None:
        super().__init__((Cluster.address, mock.port), Handler)
        self.mock = mock

    def server_bind(self) -> None:
        # HTTPServer would look up the address in DNS.
        TCPServer.server_bind(self)

    def finish_request(self, request: Any, client_address: Any) -> None:
        with suppress(OSError), self.mock.tls.wrap_socket(request, server_side=True) as connection:
            super().finish_request(connection, client_address)


class Handler(BaseHTTPRequestHandler):
    server: Server

    def do_GET(self) -> None:
        mock = self.server.mock
        call = Call(self.command, self.path.partition("?")[0], self.rfile.read(int(self.headers.get("Content-Length", 0))))
        if mock.fault == Fault.HANGING:
            mock.released.wait()
            return
        value = mock.nonsense(call) if mock.fault else mock.respond(call)
        body = value if isinstance(value, bytes) else json.dumps(value).encode()
        self.send_response_only(404 if value is None else 200)
        for name, text in {"Content-Type": mock.content_type, "Content-Length": str(len(body)), "ETag": "1"}.items():
            self.send_header(name, text)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    do_HEAD = do_POST = do_PUT = do_DELETE = do_GET
