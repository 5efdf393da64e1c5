"""The runtimes under comparison. Each answers with an image's files and settings, or with an error."""

import json
import os
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TypeVar

import rootfs
from oci import Json

T = TypeVar("T")
Login = tuple[str, str] | None
SETTINGS = "User", "Env", "Entrypoint", "Cmd", "WorkingDir", "StopSignal", "Volumes"


class Failed(Exception):
    pass


def run(*command: str | Path) -> str:
    result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False)
    if result.returncode:
        raise Failed(f"{Path(command[0]).name}: {result.stderr.strip()}")
    return result.stdout


def wait_for(what: str, attempt: Callable[[], T | None]) -> T:
    deadline, cause = time.monotonic() + 120, ""
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except Failed as error:
            cause = str(error)
        time.sleep(0.05)
    raise TimeoutError(f"timed out waiting for {what}. {cause}")


@contextmanager
def daemon(log: Path, *command: str | Path) -> Iterator[None]:
    with log.open("w") as output, subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process:
        try:
            yield
        finally:
            process.terminate()


def answer(layers: list[str], settings: Json) -> Json:
    return {"files": rootfs.describe(layers), "settings": {key: settings[key] for key in SETTINGS if settings.get(key)}}


def protobuf(number: int, value: bytes) -> bytes:
    assert len(value) < 128
    return bytes([number << 3 | 2, len(value)]) + value


class Containerd:
    """Pulls through CRI, as a kubelet does: `ctr` selects platforms differently."""

    def __init__(self, directory: Path) -> None:
        self.socket = directory / "containerd.sock"

    def ctr(self, *words: str | Path) -> str:
        return run("ctr", "--address", self.socket, "--namespace", "k8s.io", *words)

    def call(self, method: str, message: bytes) -> str:
        command = ["curl", "-si", "--max-time", "120", "--http2-prior-knowledge", "--unix-socket", str(self.socket)]
        command += ["--noproxy", "*", "-H", "Content-Type: application/grpc", "--data-binary", "@-"]
        command.append(f"http://localhost/runtime.v1.ImageService/{method}")
        frame = len(message).to_bytes(5, "big") + message
        text = subprocess.run(command, input=frame, capture_output=True, check=False).stdout.decode(errors="replace")
        if "grpc-status: 0" not in text:
            raise Failed(text.partition("grpc-message: ")[2].strip())
        return text

    def inspect(self, name: str) -> Json:
        verbose = protobuf(1, protobuf(1, name.encode())) + b"\x10\x01"
        found = wait_for(name, lambda: re.search(r'\{"chainID".*', self.call("ImageStatus", verbose)))
        info = json.JSONDecoder().raw_decode(found[0])[0]
        [mount] = json.loads(self.ctr("snapshots", "view", "--mounts", os.urandom(8).hex(), info["chainID"]))
        lower = (option.removeprefix("lowerdir=") for option in mount["Options"] if option.startswith("lowerdir="))
        return answer(next(lower, mount["Source"]).split(":"), info["imageSpec"]["config"])

    def pull(self, name: str, login: Login = None) -> Json:
        auth = protobuf(2, protobuf(1, login[0].encode()) + protobuf(2, login[1].encode())) if login else b""
        try:
            self.call("PullImage", protobuf(1, protobuf(1, name.encode())) + auth)
        except Failed as error:
            return {"error": str(error)}
        return self.inspect(name)

    def load(self, name: str, archive: Path) -> Json:
        try:
            self.ctr("images", "import", archive)
        except Failed as error:
            return {"error": str(error)}
        return self.inspect(name)


@contextmanager
def containerd(directory: Path) -> Iterator[Containerd]:
    runtime, config = Containerd(directory), directory / "containerd.toml"
    config.write_text(f"""version = 2
root = "{directory}/root"
state = "{directory}/state"
disabled_plugins = ["io.containerd.internal.v1.opt"]
grpc.address = "{runtime.socket}"
[plugins."io.containerd.grpc.v1.cri".cni]
conf_dir = "{directory}/cni"
""")
    with daemon(directory / "containerd.log", "containerd", "--config", config):
        wait_for("containerd", lambda: runtime.call("ListImages", b""))
        yield runtime


class Store:
    """The crate `image-store`, in the test that started this process. Requests and replies are lines of JSON."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def pull(self, name: str, login: Login = None) -> Json:
        print(json.dumps([str(self.directory / name.replace(":", "-")), name, login]), flush=True)
        reply: Json = json.loads(input())
        return reply if "error" in reply else answer(reply["layers"], reply["settings"])


class Node:
    """A node with the built-in runtime, which the calling test has started."""

    def __init__(self, stay: Path, data: Path) -> None:
        self.command: list[str | Path] = [stay, "--kubeconfig", data / "admin.kubeconfig"]
        wait_for("the node", lambda: " Ready" in self.stay("get", "nodes"))
        wait_for("the kubelet", lambda: self.stay("image", "list") is not None)
        self.store = next((data / "kubelet").rglob("layers")).parent

    def stay(self, *words: str | Path) -> str:
        return run(*self.command, *words)

    def inspect(self, name: str) -> Json:
        [image] = (image for image in json.loads((self.store / "images.json").read_text())["images"] if name in image["names"])
        layers = dict.fromkeys(layer.removeprefix("sha256:") for layer in reversed(image["layers"]))
        return answer([str(self.store / "layers" / layer) for layer in layers], image["settings"])

    def load(self, name: str, archive: Path) -> Json:
        try:
            self.stay("image", "import", archive)
        except Failed as error:
            return {"error": str(error)}
        return self.inspect(name)
