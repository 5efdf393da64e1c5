"""`forestay up` on a machine of its own, and the namespaces of tests."""

import json
import os
import secrets
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Protocol, Unpack

from . import memory_cap
from .machine import INSIDE, Machine
from .process import Options, Result
from .tools import Tools
from .waiting import eventually


class Cluster(Machine, Tools):
    def __init__(self, directory: Path, env: Mapping[str, str] | None = None, binaries: Path | None = None) -> None:
        super().__init__(directory)
        self.env = dict(env or {})
        self.binaries = binaries or Path(os.environ["FORESTAY_BIN"])
        self.data_dir = self.directory / "data"
        self.kubeconfig = self.data_dir / "admin.kubeconfig"
        self.log = self.directory / "forestay.log"

    @staticmethod
    def current() -> "Cluster":
        """The cluster in whose namespaces this process runs."""
        if INSIDE not in os.environ:
            raise RuntimeError("not inside a test cluster; use tests/applications/run")
        return Cluster(Path(os.environ[INSIDE]))

    @staticmethod
    @contextmanager
    def temporary(*flags: str, env: Mapping[str, str] | None = None, binaries: Path | None = None) -> Iterator["Cluster"]:
        # Debian 13 keeps /tmp in memory, where the built-in runtime cannot store layers.
        parent = tempfile.gettempdir() if "TMPDIR" in os.environ else "/var/tmp"
        cluster = Cluster(Path(parent, f"app-{secrets.token_hex(3)}"), env, binaries)
        cluster.create()
        with cluster.remover():
            cluster.set_up(*flags)
            yield cluster

    def set_up(self, *flags: str) -> None:
        self.boot()
        self.start(*flags)
        if runtime(flags) not in ("fake", "none"):
            eventually(lambda: self.stay("wait", "--for=condition=Ready", "nodes", "--all"))
            eventually(lambda: self.stay("image", "import", os.environ["APPLICATIONS_IMAGES"]))

    def import_languages(self) -> None:
        """Adds the images `python` and `node`, which are too large to import into every cluster."""
        self.stay("image", "import", Path(os.environ["APPLICATIONS_IMAGES"]).with_name("languages.tar"))

    def environment(self) -> dict[str, str]:
        inherited = {name: value for name, value in super().environment().items() if not name.startswith(("FORESTAY_", "HELM_"))}
        return inherited | {
            "PATH": f"{self.binaries}:{os.environ['PATH']}",
            "KUBECONFIG": str(self.kubeconfig),
            "KUBECACHEDIR": str(self.directory / "cache"),
            "RUST_LIB_BACKTRACE": "0",
        }

    def start(self, *flags: str) -> None:
        """Starts Forestay and waits for its API. Without flags, those of the previous start are used."""
        saved = self.directory / "flags.json"
        if not flags and saved.exists():
            flags = tuple(json.loads(saved.read_text()))
        saved.write_text(json.dumps(flags))
        if runtime(flags) is None:
            # This is the default only on machines without Docker.
            flags = (*flags, "--runtime=builtin")
        detach = f'{memory_cap.JOIN}; setsid "$@" >>"$0" 2>&1 </dev/null & echo $!'
        started = self.run("sh", "-c", detach, self.log, "forestay", "up", "--data-dir", self.data_dir, *flags, env=self.env)
        (self.directory / "forestay.pid").write_text(started.out.strip())
        eventually(lambda: not self.is_running() or (self.kubeconfig.exists() and self.stay("get", "serviceaccount/default")))
        assert self.is_running(), f"forestay up exited:\n{self.log_tail()}"

    @property
    def pid(self) -> int:
        """Forestay's process ID on its machine."""
        return int((self.directory / "forestay.pid").read_text())

    def is_running(self) -> bool:
        return (self.init / f"root/proc/{self.pid}").exists()

    def stop(self, kill: bool = False) -> None:
        if self.is_inside:
            raise RuntimeError("the shared cluster cannot be stopped from inside; use the start_cluster fixture")
        if self.is_running():
            self.run("kill", "-KILL" if kill else "-TERM", str(self.pid))
            eventually(lambda: not self.is_running())

    def restart(self, *flags: str) -> None:
        self.stop()
        self.start(*flags)

    def log_tail(self, containing: str = "") -> str:
        return "\n".join([line for line in self.log.read_text(errors="replace").splitlines() if containing in line][-30:])

    def tool(self, name: str, *args: str | Path, **options: Unpack[Options]) -> Result:
        return self.run(name, *args, **options)

    def forestay(self, *args: str | Path, **options: Unpack[Options]) -> Result:
        return self.run("forestay", *args, **options)

    @contextmanager
    def namespace(self) -> Iterator["Namespace"]:
        namespace = Namespace(self, f"t-{secrets.token_hex(4)}")
        self.stay("create", "namespace", namespace.name)
        try:
            eventually(lambda: namespace.stay("get", "serviceaccount/default"))
            yield namespace
        finally:
            namespace.delete()


def runtime(flags: tuple[str, ...]) -> str | None:
    words = [word for flag in flags for word in flag.split("=", 1)]
    return words[words.index("--runtime") + 1] if "--runtime" in words else None


class Namespace(Tools):
    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster = cluster
        self.name = name

    def tool(self, name: str, *args: str | Path, **options: Unpack[Options]) -> Result:
        return self.cluster.run(name, "-n", self.name, *args, **options)

    def delete(self) -> None:
        """Starts the deletion, with a short grace period so that the pods do not slow down later tests."""
        if self.cluster.is_running() and self.cluster.stay("delete", "ns", self.name, "--wait=false", check=False).code == 0:
            self.stay("delete", "pods", "--all", "--grace-period=1", "--wait=false", check=False)

    def summary(self) -> str:
        objects = self.kubectl("get", "all,pvc,events", "--request-timeout=20s", check=False).text
        return f"{objects}\n{self.cluster.log_tail(self.name)}"


class StartCluster(Protocol):
    def __call__(self, *flags: str, env: Mapping[str, str] | None = None, binaries: Path | None = None) -> Cluster: ...
