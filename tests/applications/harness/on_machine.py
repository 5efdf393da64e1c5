"""Runs a command on a temporary machine. See tests/support/on-machine."""

import os
import secrets
import sys
from pathlib import Path

from .machine import Machine


def main() -> int:
    # These could lead the command to the user's cluster or Docker daemon.
    for name in list(os.environ):
        if name.startswith(("FORESTAY_QUICKSTART_", "FORESTAY_CONFIG", "FORESTAY_DATA_DIR", "DOCKER_", "KUBECONFIG")):
            del os.environ[name]
    machine = Machine(Path(os.environ.get("TMPDIR", "/var/tmp"), f"machine-{secrets.token_hex(3)}"))
    machine.create()
    with machine.remover():
        machine.boot()
        env = {"DOCKER_CONFIG": str(machine.directory / "docker"), "KUBECACHEDIR": str(machine.directory / "cache")}
        with machine.spawn(*sys.argv[1:], env=env) as process:
            return process.wait()


if __name__ == "__main__":
    sys.exit(main())
