"""`Sandbox`: a cluster of its own for a test."""

from __future__ import annotations

import os
import subprocess
from datetime import timedelta

# It waits for the end of its input, so the cluster ends with this program even if that is killed.
_COMMAND = ("sh", "-c", 'printf "%s\\n" "$KUBECONFIG"; exec cat')


class SandboxError(Exception):
    """A sandbox did not start, or did not skip time."""


class Sandbox:
    """Runs `forestay sandbox` until it is closed. It is ready once it is made."""

    def __init__(self, nodes: int = 1, program: str | None = None) -> None:
        """`program` is `forestay`: by default $FORESTAY_PROGRAM, else the one in $PATH."""
        program = program or os.environ.get("FORESTAY_PROGRAM") or "forestay"
        self._program = program
        command = [program, "sandbox", f"--nodes={nodes}", "--", *_COMMAND]
        try:
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        except OSError as error:
            raise SandboxError(f"cannot run {program}: {error.strerror}; install it, or set FORESTAY_PROGRAM") from error
        line = self._process.stdout.readline() if self._process.stdout else b""
        if not line:
            self._process.communicate()
            raise SandboxError(f"{program} sandbox exited with code {self._process.returncode}; see its standard error")
        # The path of an administrator's kubeconfig.
        self.kubeconfig = os.fsdecode(line.removesuffix(b"\n"))

    def __enter__(self) -> Sandbox:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def advance(self, by: timedelta) -> None:
        """Skips time, in whole milliseconds. What is due happens soon after this returns."""
        milliseconds = by // timedelta(milliseconds=1)
        command = [self._program, "sandbox", "advance", f"--kubeconfig={self.kubeconfig}", "--", f"{milliseconds}ms"]
        ended = subprocess.run(command, capture_output=True, text=True, check=False)
        if ended.returncode != 0:
            raise SandboxError(ended.stderr.strip())

    def close(self) -> None:
        """Ends the cluster, and waits until its files are gone."""
        if self._process.returncode is None:
            # A forked child may keep its input open.
            self._process.terminate()
            self._process.communicate()
