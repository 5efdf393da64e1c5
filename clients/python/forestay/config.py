"""`Config`: where the API servers are, and who asks them."""

from __future__ import annotations

import base64
import os
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import yaml

# Where pods have the token of their service account, the cluster's CA and their namespace.
ACCOUNT_FOLDER = "/var/run/secrets/kubernetes.io/serviceaccount"
# The extension of a kubeconfig's cluster that lists all masters. The format itself allows one server.
MASTERS_EXTENSION = "forestay.dev/masters"
# Kubelets replace the tokens of pods long before they expire.
TOKEN_FILE_SECONDS = 10.0

_UNSUPPORTED_CLUSTER = ("insecure-skip-tls-verify", "proxy-url")
_UNSUPPORTED_USER = ("exec", "auth-provider", "username", "as")


class ConfigError(Exception):
    """A kubeconfig, or the files of a pod's service account, cannot be used."""


@dataclass(frozen=True)
class Config:
    """Addresses and credentials. Certificates and keys are PEM."""

    # "https://host:port" of the masters of one cluster; any of them is used.
    servers: Sequence[str]
    # Without it, the authorities that gRPC brings are trusted.
    ca: bytes | None = None
    certificate: bytes | None = None
    key: bytes | None = None
    # Gives the bearer token; asked for each call.
    token: Callable[[], str] | None = None
    # Of objects that name none.
    namespace: str = "default"
    # The name that the servers' certificates must have, if it is not their address.
    server_name: str = ""

    @staticmethod
    def from_kubeconfig(path: str | None = None, context: str | None = None) -> Config:
        """The file `path`, else those of $KUBECONFIG, else ~/.kube/config; by default their current context."""
        files = path or os.environ.get("KUBECONFIG") or str(Path.home() / ".kube" / "config")
        return _Kubeconfig(files).config(context)

    @staticmethod
    def in_pod(folder: str = ACCOUNT_FOLDER) -> Config:
        """The cluster in which this program runs as a pod, as its service account."""
        host, port = os.environ.get("KUBERNETES_SERVICE_HOST"), os.environ.get("KUBERNETES_SERVICE_PORT")
        if not host or not port:
            raise ConfigError("KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set: not running in a pod")
        token, namespace = token_file(Path(folder, "token")), Path(folder, "namespace")
        token()
        return Config(
            servers=[f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"],
            ca=_read(Path(folder, "ca.crt")),
            token=token,
            namespace=namespace.read_text().strip() if namespace.exists() else "default",
        )

    def addresses(self) -> list[tuple[str, int]]:
        """Host and port of each server."""
        found = []
        for server in self.servers:
            parts = urlsplit(server if "://" in server else f"https://{server}")
            try:
                host, port = parts.hostname, parts.port or 443
            except ValueError as error:
                raise ConfigError(f"server {server!r}: {error}") from error
            if parts.scheme != "https" or not host or parts.path.strip("/"):
                raise ConfigError(f"server {server!r} is not of the form https://host:port")
            found.append((host, port))
        if not found:
            raise ConfigError("no server is configured")
        return found


def token_file(path: Path) -> Callable[[], str]:
    """Reads a token, and reads it again once it may have been replaced."""
    read_at, token = 0.0, ""

    def current() -> str:
        nonlocal read_at, token
        if not token or time.monotonic() - read_at > TOKEN_FILE_SECONDS:
            try:
                token, read_at = path.read_text().strip(), time.monotonic()
            except OSError as error:
                # The file is being replaced: the last token is valid for a while.
                if not token:
                    raise ConfigError(f"cannot read the token file {path}: {error.strerror}") from error
        return token

    return current


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}") from error


class _Kubeconfig:
    """Files separated as in $KUBECONFIG. As with kubectl, the first that has an entry counts."""

    def __init__(self, files: str) -> None:
        self.files = files
        self.documents: list[tuple[Path, Mapping[str, Any]]] = []
        paths = [Path(name).expanduser() for name in files.split(os.pathsep) if name]
        # Files of a list may be missing, as with kubectl.
        for path in [path for path in paths if path.exists()] or paths[:1]:
            try:
                document = yaml.safe_load(_read(path)) or {}
            except yaml.YAMLError as error:
                raise ConfigError(f"kubeconfig {path}: {error}") from error
            if not isinstance(document, dict):
                raise ConfigError(f"kubeconfig {path}: the file is not a YAML mapping")
            self.documents.append((path.parent, document))

    def config(self, context: str | None) -> Config:
        names = (str(document["current-context"]) for _, document in self.documents if document.get("current-context"))
        name = context or next(names, None)
        if name is None:
            raise self.problem("current-context is not set: specify a context")
        _, chosen = self.named("context", name)
        cluster_folder, cluster = self.named("cluster", chosen.get("cluster"))
        user_folder, user = self.named("user", chosen["user"]) if chosen.get("user") else (Path(), {})
        for entry, fields in ((cluster, _UNSUPPORTED_CLUSTER), (user, _UNSUPPORTED_USER)):
            for field in fields:
                if entry.get(field):
                    raise self.problem(f"this client does not support {field}")
        certificate, key = self.pem(user_folder, user, "client-certificate"), self.pem(user_folder, user, "client-key")
        if (certificate is None) != (key is None):
            raise self.problem("the user has a client certificate or a key, but not both")
        token = None
        if user.get("tokenFile"):
            token = token_file(user_folder / user["tokenFile"])
        elif user.get("token"):
            text = str(user["token"])
            token = lambda: text  # noqa: E731
        return Config(
            servers=_servers(cluster),
            ca=self.pem(cluster_folder, cluster, "certificate-authority"),
            certificate=certificate,
            key=key,
            token=token,
            namespace=chosen.get("namespace") or "default",
            server_name=cluster.get("tls-server-name") or "",
        )

    def named(self, kind: str, name: str | None) -> tuple[Path, Mapping[str, Any]]:
        """An entry of `contexts`, `clusters` or `users`, and the folder in which its relative paths start."""
        for folder, document in self.documents:
            for entry in document.get(f"{kind}s") or ():
                if entry.get("name") == name:
                    return folder, entry.get(kind) or {}
        raise self.problem(f"there is no {kind} named {name!r}")

    def pem(self, folder: Path, entry: Mapping[str, Any], field: str) -> bytes | None:
        if entry.get(f"{field}-data"):
            try:
                return base64.b64decode(entry[f"{field}-data"])
            except ValueError as error:
                raise self.problem(f"{field}-data is not base64") from error
        return _read(folder / entry[field]) if entry.get(field) else None

    def problem(self, problem: str) -> ConfigError:
        return ConfigError(f"kubeconfig {self.files}: {problem}")


def _servers(cluster: Mapping[str, Any]) -> list[str]:
    servers = [cluster["server"]] if cluster.get("server") else []
    for entry in cluster.get("extensions") or ():
        if entry.get("name") == MASTERS_EXTENSION:
            listed = (entry.get("extension") or {}).get("servers") or ()
            servers += [server for server in listed if server not in servers]
    return servers
