"""Builds the blobs of images, and archives of them."""

import gzip
import hashlib
import json
import platform
import subprocess
from typing import Any

from tars import Entry, tar

Json = dict[str, Any]
NATIVE = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
OCI = "application/vnd.oci.image."
DOCKER = "application/vnd.docker."
DOCKER_TYPES = {
    "index.v1+json": "distribution.manifest.list.v2+json",
    "manifest.v1+json": "distribution.manifest.v2+json",
    "config.v1+json": "container.image.v1+json",
    "layer.v1.tar+gzip": "image.rootfs.diff.tar.gzip",
}
COMPRESSIONS = ["", "gzip", "gzip members", "zstd", "zstd frames"]


def digest(data: bytes) -> str:
    return "sha256:" + hashlib.sha256(data).hexdigest()


def compress(data: bytes, how: str) -> bytes:
    match how:
        case "gzip":
            return gzip.compress(data, mtime=0)
        case "zstd":
            return subprocess.check_output(["zstd", "-c"], input=data)
        case "gzip members":
            return compress(data[:700], "gzip") + compress(data[700:], "gzip")
        case "zstd frames":
            skippable = b"\x50\x2a\x4d\x18\x01\0\0\0x"
            return compress(data[:700], "zstd") + compress(data[700:], "zstd") + skippable
    return data


def blob_path(name: str) -> str:
    return "blobs/" + name.replace(":", "/")


class Repository:
    """Each method returns a descriptor. The newest one is the tagged image."""

    def __init__(self, name: str, docker_types: bool = False) -> None:
        self.name, self.docker_types = name, docker_types
        self.blobs: dict[str, tuple[str, bytes]] = {}
        self.top: Json = {}

    def blob(self, kind: str, content: bytes | Json) -> Json:
        kind = DOCKER + DOCKER_TYPES[kind] if self.docker_types and kind in DOCKER_TYPES else OCI + kind
        data = content if isinstance(content, bytes) else json.dumps({"schemaVersion": 2, "mediaType": kind} | content).encode()
        self.blobs[digest(data)] = kind, data
        self.top = {"mediaType": kind, "digest": digest(data), "size": len(data)}
        return self.top

    def image(self, layers: list[bytes], compression: str = "gzip", config: Json | None = None) -> Json:
        kind = "+".join(["layer.v1.tar", *compression.split()[:1]])
        rootfs = {"type": "layers", "diff_ids": [digest(layer) for layer in layers]}
        document = {"architecture": NATIVE, "os": "linux", "author": self.name, "rootfs": rootfs} | (config or {})
        packed = [self.blob(kind, compress(layer, compression)) for layer in layers]
        settings = self.blob("config.v1+json", json.dumps(document).encode())
        return self.blob("manifest.v1+json", {"config": settings, "layers": packed})

    def marked(self, mark: str = "a", config: Json | None = None) -> Json:
        """An image with one file, which shares no blob with other repositories."""
        return self.image([tar(Entry(mark, data=hashlib.shake_128(self.name.encode()).digest(4000)))], config=config)

    def index(self, *manifests: Json) -> Json:
        return self.blob("index.v1+json", {"manifests": manifests})

    def document(self) -> Json:
        return dict(json.loads(self.blobs[self.top["digest"]][1]))

    def files(self) -> list[Entry]:
        return [Entry(blob_path(name), data=data) for name, (_, data) in self.blobs.items()]

    def layout(self, reference: str) -> list[Entry]:
        index = {"schemaVersion": 2, "manifests": [self.top | {"annotations": {"io.containerd.image.name": reference}}]}
        version = Entry("oci-layout", data=b'{"imageLayoutVersion":"1.0.0"}')
        return [*self.files(), version, Entry("index.json", data=json.dumps(index).encode())]
