"""Runs the example operators, and kills the store's leader while they are connected to its API server.

usage: operators.py PROGRAMS NAME=COMMAND...
"""

import json
import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import yaml
from masters import PORTS, child_of, members, stay, three_masters, until

DEFINITION = Path(__file__).parents[3] / "clients" / "websites.yaml"
COMMANDS = dict(argument.split("=", 1) for argument in sys.argv[2:])


class User:
    """Does the same in the namespace of each operator."""

    def __init__(self, admin: Path) -> None:
        self.admin = admin

    def run(self, command: str, text: str = "", output: str | None = None) -> None:
        """Repeats an idempotent command until it succeeds, with this output if one is given."""
        remaining = list(COMMANDS)

        def is_done() -> bool:
            try:
                while remaining and output in (None, stay(self.admin, "-n", remaining[0], *command.split(), text=text)):
                    remaining.pop(0)
            except OSError:
                pass
            return not remaining

        until(f"stay {command} (expected output: {output!r})", is_done)

    def apply(self, name: str, **spec: object) -> None:
        site = {"apiVersion": "example.com/v1", "kind": "Website", "metadata": {"name": name}, "spec": {"image": "web:1", **spec}}
        self.run("apply -f -", json.dumps(site))

    def expect(self, objects: str, path: str, value: str) -> None:
        self.run(f"get {objects} -o jsonpath={path}", output=value)


@contextmanager
def operator(name: str, admin: Path, server: str, directory: Path) -> Iterator[None]:
    config = yaml.safe_load(admin.read_text())
    config["clusters"][0]["cluster"]["server"] = server
    config["contexts"][0]["context"]["namespace"] = name
    kubeconfig = directory / f"{name}.kubeconfig"
    kubeconfig.write_text(yaml.safe_dump(config))
    with subprocess.Popen(shlex.split(COMMANDS[name]), env={**os.environ, "KUBECONFIG": str(kubeconfig)}, cwd="/") as process:
        try:
            yield
            assert process.poll() is None, f"{name} exited early"
        finally:
            process.kill()


def main() -> None:
    with three_masters() as (directory, ports, up), ExitStack() as cleanup:
        user = User(directory / "data" / "admin.kubeconfig")
        for name in COMMANDS:
            user.run("apply -f -", json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}))
        user.run("apply -f -", DEFINITION.read_text())
        user.apply("shop")
        user.apply("blog", paused=True)
        store = directory / "data", ports[PORTS.index("store-peer")]
        [leader] = until("the store has a leader", lambda: [line.split()[0] for line in members(*store) if "leads" in line])
        server = f"https://127.0.0.1:{ports[0] + 100 * (int(leader.removeprefix('m')) - 1)}"
        user.run(f"--server {server} get websites")
        for name in COMMANDS:
            cleanup.enter_context(operator(name, user.admin, server, directory))
        user.expect("websites", "{.items[*].status.readyReplicas}", "0 1")
        user.expect("configmap websites", "{.data.blog},{.data.shop}", "web:1,web:1")

        os.kill(child_of(up, f"--node-name={leader}"), signal.SIGKILL)
        user.apply("blog", paused=False, replicas=2)
        user.run("delete website shop --wait=false --ignore-not-found")
        user.expect("websites", "{.items[*].status.readyReplicas}", "2")
        user.expect("configmap websites", "{.data.blog},{.data.shop}", "web:1,")
        user.expect("deployments", "{.items[*].metadata.name}", "blog")
        user.run('patch deployment blog -p {"spec":{"paused":true}}')
        user.expect("deployment blog", "{.spec.paused}", "")
    print("the operators scaled, finalized and repaired their objects after the leader was killed")


main()
