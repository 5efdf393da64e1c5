"""Reads the checkout, the built files and the machine."""

import hashlib
import json
import os
import platform
import re
import subprocess
from functools import cache
from pathlib import Path

from table import Job, Table, UsageError

PROGRAMS = ("forestay", "stay", "raft-store")
VM_PROGRAMS = ("cluster-in-vms", "vm-agent")
# These contain results, so they must not invalidate them.
REPORT, RECORD = "docs/reference/results.md", "tests/results/"
# The format of a commit's author date and subject, which a rebase keeps.
AUTHORED = "%at %s"


def target() -> Path:
    return Path(os.environ["CARGO_TARGET_DIR"])


def shell(script: str) -> list[str]:
    return ["bash", "-euo", "pipefail", "-c", f". tests/support/tools.sh\n{script}"]


def git(*arguments: str) -> str:
    """Returns nothing outside a repository."""
    return subprocess.run(["git", *arguments], capture_output=True, text=True, check=False).stdout


@cache
def unmet(condition: str) -> str:
    """Runs a condition's script, which prints a reason if the machine does not qualify."""
    return subprocess.run(shell(condition), stdout=subprocess.PIPE, text=True, check=False).stdout.strip()


def recent_commits() -> list[list[str]]:
    return [commit.split() for commit in git("log", "-50", "--name-only", "--format=%x00").split("\0")]


def has_changes() -> bool:
    return bool(git("status", "--porcelain", "--", f":!{REPORT}", f":!{RECORD}"))


@cache
def commit() -> str:
    return git("rev-parse", "--short=8", "HEAD").strip() + (" with changes" if has_changes() else "")


@cache
def after_rebase(tested: str, authored: str) -> str:
    """Adds the commit's hash in this branch, if that differs."""
    log = git("log", f"--format=%H {AUTHORED}") if authored else ""
    hashes = re.findall(rf"^(\w+) {re.escape(authored)}$", log, re.MULTILINE)
    return f"{tested} (rebased as {hashes[0][:8]})" if hashes and not any(one.startswith(tested) for one in hashes) else tested


def cpu() -> str:
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return f"{model[1] if model else platform.machine()}, {len(os.sched_getaffinity(0))} cores"


def digest(path: Path) -> str:
    return digest_version(path, path.stat().st_mtime_ns) if path.is_file() else ""


@cache
def digest_version(path: Path, _modified: int) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


@cache
def sources() -> dict[str, str]:
    names = git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")[:-1]
    names = sorted(names or map(str, Path().rglob("*")))
    return {name: digest(Path(name)) for name in names if not name.startswith((REPORT, RECORD))}


def outputs(job: Job) -> list[Path]:
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), "")
    return [target() / output.replace("{architecture}", architecture) for output in job.outputs]


def variables(table: Table, job: Job) -> dict[str, str]:
    """Returns the locations of what was built for a job. The caller's environment takes precedence."""
    builds = [build for build in [*table.prerequisites(job), job] if build.provides]
    return {build.provides: os.path.abspath(os.environ.get(build.provides) or outputs(build)[0]) for build in builds}


def key(table: Table, job: Job) -> str:
    """Identifies a job's inputs: its programs, the sources, and the Markdown files in its paths."""
    paths = tuple(job.paths)
    files = {name: value for name, value in sources().items() if not name.endswith(".md") or name.startswith(paths)}
    names = (*PROGRAMS, *VM_PROGRAMS) if job.level == "release" else PROGRAMS
    programs = [digest(Path(place, name)) for place in variables(table, job).values() for name in names]
    return hashlib.sha256(json.dumps([files, programs]).encode()).hexdigest()


def artifacts(job: Job) -> list[Path]:
    """Returns a build's outputs, including the executables in nextest's lists."""
    paths = outputs(job)
    if missing := [path for path in paths if not path.exists()]:
        raise UsageError(f"{missing[0]} does not exist; build it with `tests/run {job.name}`")
    if job.provides == "TEST_BINARIES":
        listing = json.loads(paths[0].read_text())
        paths += [Path(binary["binary-path"]) for binary in listing["rust-binaries"].values()]
        paths += [target() / one["path"] for some in listing["rust-build-meta"]["non-test-binaries"].values() for one in some]
    return paths
