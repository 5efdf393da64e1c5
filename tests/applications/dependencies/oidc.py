"""An OpenID Connect issuer. For each piece of work, it publishes its key under a new ID."""

import json
import subprocess
import time
from base64 import urlsafe_b64encode

from harness.process import Host

from .base import Request
from .https import Call, HttpsDependency


def encode(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")


class OidcIssuer(HttpsDependency):
    port = 9004

    def prepare(self) -> list[str]:
        self.key = self.directory / "signing.key"
        Host().run("openssl", "genrsa", "-out", self.key, "2048")
        self.modulus = bytes.fromhex(Host().run("openssl", "rsa", "-in", self.key, "-noout", "-modulus").out.split("=")[1])
        return [f"--oidc-issuer-url={self.url}", "--oidc-client-id=cluster", f"--oidc-ca-file={self.certificate}"]

    def respond(self, call: Call) -> object:
        if call.path == "/keys":
            return {"keys": [{"kty": "RSA", "kid": self.work, "n": encode(self.modulus), "e": "AQAB"}]}
        return {"issuer": self.url, "jwks_uri": f"{self.url}/keys"}

    def nonsense(self, call: Call) -> object:
        return {"keys": []} if call.path == "/keys" else self.respond(call)

    def start_work(self) -> None:
        super().start_work()
        claims = {"iss": self.url, "aud": "cluster", "sub": "jane", "exp": int(time.time()) + 3600}
        signed = ".".join(encode(json.dumps(part).encode()) for part in [{"alg": "RS256", "kid": self.work}, claims])
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", self.key], input=signed.encode())
        self.token = f"{signed}.{encode(signature)}"

    def check_work(self) -> None:
        Request("/api").result(self.tenant, self.token)
