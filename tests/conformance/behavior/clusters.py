"""The two one-machine clusters. Each has a network without a way out."""

import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import images
from harness import Cluster, eventually

# Kills the containers and sandboxes of the test machine, which cannot see the processes of the host.
KILL_CONTAINERS = """
for process in /proc/[0-9]*; do
    if [ -e $process/root/bin/report ] || [ "$(readlink $process/ns/pid)" != "$(readlink /proc/1/ns/pid)" ]; then
        found="$found ${process#/proc/}"
    fi
done
kill -KILL $found || true
awk '$3 == "nsfs" || $2 ~ "/sandboxes/" { print $2 }' /proc/mounts | sort -u | xargs --no-run-if-empty umount --lazy
"""


class Subject(Cluster):
    def install(self, archive: Path) -> None:
        raise NotImplementedError

    def restart_node(self, kill_containers: bool) -> None:
        self.stop(kill=True)
        if kill_containers:
            self.run("sh", "-c", KILL_CONTAINERS)
        self.start()


class Forestay(Subject):
    def install(self, archive: Path) -> None:
        self.start("--max-pods=250", "--eviction-hard=memory.available<100Mi")
        eventually(lambda: self.stay("wait", "--for=condition=Ready", "nodes", "--all"))
        eventually(lambda: self.stay("image", "import", archive))


class Kubernetes(Subject):
    """`start` and `stop` apply to the kubelet."""

    def install(self, archive: Path) -> None:
        self.run("sh", Path(__file__).with_name("kubernetes.sh"), self.data_dir)
        self.run("ctr", "--namespace=k8s.io", "images", "import", archive)
        self.start()
        eventually(lambda: self.kubectl("wait", "--for=condition=Ready", f"node/{self.node}"))
        eventually(lambda: not self.get(f"node/{self.node}")["spec"].get("taints"))

    def start(self, *flags: str) -> None:
        paths = {"config": "kubelet.yaml", "kubeconfig": "admin.kubeconfig", "root-dir": "kubelet", "volume-plugin-dir": "flex"}
        command = ["kubelet", *(f"--{flag}={self.data_dir / path}" for flag, path in paths.items()), *flags]
        started = self.run("sh", "-c", 'setsid "$@" >>"$0" 2>&1 </dev/null & echo $!', self.log, *command)
        (self.directory / "forestay.pid").write_text(started.out.strip())


@contextmanager
def running(kind: type[Subject]) -> Iterator[Subject]:
    cluster = kind(Path(os.environ.get("TMPDIR", "/var/tmp"), f"behavior-{secrets.token_hex(3)}"))
    cluster.create()
    with cluster.remover():
        cluster.boot()
        # For hostPath volumes. /run is private to the machine.
        cluster.run(
            "sh", "-ec", "umask 022; mkdir -p /run/host/a; cd /run/host; echo host >a/b; ln -s $PWD/a absolute; ln -s a relative"
        )
        archive = cluster.directory / "images.tar"
        archive.write_bytes(images.archive())
        cluster.install(archive)
        yield cluster
