"""Builds images with real tools, and gives them to both runtimes through docker-registry and as archives."""

from collections.abc import Iterator
from pathlib import Path

from oci import Json
from runtimes import Containerd, Node, daemon, run, wait_for

# The test machine has its own network namespace.
REGISTRY = "127.0.0.1:5000"


def run_pod(node: Node, pod: str, image: str) -> None:
    wait_for("the default service account", lambda: node.stay("get", "serviceaccount", "default"))
    node.stay("run", pod, f"--image={image}", "--restart=Never", "--image-pull-policy=Always")
    wait_for(f"pod {pod}", lambda: node.stay("logs", pod) == "built\n" and "Completed" in node.stay("get", "pod", pod))
    node.stay("delete", "pod", pod)


def results(oracle: Containerd, node: Node, directory: Path) -> Iterator[tuple[str, Json, Json]]:
    config, docker = directory / "registry.yaml", f"unix://{directory}/docker.sock"
    config.write_text(f"version: 0.1\nhttp:\n addr: {REGISTRY}\nstorage:\n filesystem:\n  rootdirectory: {directory}/registry")
    (directory / "docker.json").write_text("{}")
    dockerd = ["dockerd", f"--host={docker}", f"--containerd={oracle.socket}", f"--config-file={directory}/docker.json"]
    dockerd += [f"--data-root={directory}/docker", "--bridge=none", "--iptables=false"]
    with daemon(directory / "registry.log", "docker-registry", "serve", config), daemon(directory / "docker.log", *dockerd):
        wait_for("the registry", lambda: run("curl", "-fsS", "--noproxy", "*", f"http://{REGISTRY}/v2/"))
        wait_for("Docker", lambda: run("docker", "--host", docker, "version"))
        for line in run(Path(__file__).with_name("build-images"), directory / "built", REGISTRY, docker).splitlines():
            way, name = line.split()
            image, archive = f"{REGISTRY}/{name}:1", directory / "built" / f"{name}.tar"
            if way == "pull":
                run_pod(node, name, image)
                expected, actual = oracle.pull(image), node.inspect(image)
            else:
                expected, actual = oracle.load(image, archive), node.load(image, archive)
            assert "error" not in expected and "error" not in actual, (name, expected, actual)
            yield name, expected, actual
            # The next image must not reuse these layers.
            remove(node, image)


def remove(node: Node, image: str) -> None:
    wait_for(f"the removal of {image}", lambda: node.stay("image", "remove", image) is not None)
