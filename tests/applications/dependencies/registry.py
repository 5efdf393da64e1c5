"""A registry that serves the BusyBox image under every name."""

import hashlib
import json
import os
import shutil
import tarfile
from typing import Any

from .base import PodDependency
from .https import Call, HttpsDependency

OCI = "application/vnd.oci.image"


def image_file(name: str) -> bytes:
    with tarfile.open(os.environ["APPLICATIONS_IMAGES"]) as archive:
        file = archive.extractfile(name)
        assert file
        return file.read()


class Registry(PodDependency, HttpsDependency):
    port = 9007
    content_type = f"{OCI}.manifest.v1+json"

    def prepare(self) -> list[str]:
        self.blobs: dict[str, bytes] = {}
        image = next(image for image in json.loads(image_file("manifest.json")) if "busybox:1" in image["RepoTags"])
        # With its own ID, the image is independent of the preloaded one.
        config = self.add_blob("config.v1+json", image_file(image["Config"]) + b"\n")
        layers = [self.add_blob("layer.v1.tar", image_file(layer)) for layer in image["Layers"]]
        self.manifest = {"schemaVersion": 2, "mediaType": self.content_type, "config": config, "layers": layers}
        (self.directory / self.host).mkdir()
        shutil.copy(self.certificate, self.directory / self.host / "ca.crt")
        return [f"--registry-certs-dir={self.directory}"]

    def add_blob(self, kind: str, data: bytes) -> object:
        digest = f"sha256:{hashlib.sha256(data).hexdigest()}"
        self.blobs[digest] = data
        return {"mediaType": f"{OCI}.{kind}", "digest": digest, "size": len(data)}

    def respond(self, call: Call) -> object:
        return self.blobs.get(call.path.split("/")[-1]) if "/blobs/" in call.path else self.manifest

    def container(self) -> dict[str, Any]:
        return {"image": f"{self.host}/{self.work}:1"}
