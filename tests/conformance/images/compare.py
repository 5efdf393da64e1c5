"""Compares Forestay's handling of images with containerd's. See docs/dev/testing.md.

compare.py record | pulls | archives STAY DATA_DIR | builders STAY DATA_DIR
"""

import difflib
import json
import lzma
import os
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

import builders
import cases
import registry
from oci import Json
from runtimes import Containerd, Node, Store, containerd, run

RECORDING = Path(__file__).with_name("containerd.json.xz")
DIFFERENCES = Path(__file__).with_name("differences.txt")
Answers = Iterator[tuple[str, Json]]


def pulls(runtime: Containerd | Store, seeds: range) -> Answers:
    for session in cases.pulls(seeds):
        name = session.repository.name
        image = f"{registry.serve(session)}/{name}:1"
        login = registry.LOGIN if {"basic", "bearer-login", "bearer-post-only"} & set(session.behaviors) else None
        answer = runtime.pull(image, login)
        if session.behaviors and "error" not in answer:
            answer["requests"] = [dict(session.requests)]
            session.requests.clear()
            answer |= runtime.pull(image, login)
            answer["requests"].append(dict(session.requests))
        yield name, answer


def imports(runtime: Containerd | Node, seeds: range, directory: Path) -> Answers:
    for name, content in cases.archives(seeds):
        (directory / "archive.tar").write_bytes(content)
        yield name, runtime.load(cases.reference(name), directory / "archive.tar")


def differences(expected: Json, actual: Json) -> list[str]:
    if "error" in expected or "error" in actual:
        return ["accepted"] if "error" not in actual else ["rejected"] if "error" not in expected else []
    found = [line for line in difflib.ndiff(expected["files"], actual["files"]) if line[0] in "+-"]
    if expected["settings"] != actual["settings"]:
        found.append(f"settings {actual['settings']} instead of {expected['settings']}")
    # Registries meter downloads, so neither the first pull nor the second may need more of them.
    for number, (theirs, ours) in enumerate(zip(expected.get("requests", []), actual.get("requests", []), strict=True), 1):
        for request in "GET manifest 200", "GET config 200", "GET layer 200", "GET layer 206":
            if ours.get(request, 0) > theirs.get(request, 0):
                found.append(f"pull {number}: {ours[request]} of {request} instead of {theirs.get(request, 0)}")
    return found


def check(results: Iterable[tuple[str, Json, Json]]) -> None:
    """Exits with an error unless each case differs exactly as differences.txt says."""
    known = [line.split(maxsplit=1) for line in DIFFERENCES.read_text().splitlines() if line and line[0] != "#"]
    count, failures = 0, 0
    for name, expected, actual in results:
        found, listed = differences(expected, actual), [text for case, text in known if case == name]
        count += 1
        if found != listed:
            failures += 1
            errors = [answer["error"] for answer in (expected, actual) if "error" in answer]
            for line in (found or ["no longer differs: remove it from differences.txt"]) + errors:
                print(name, line, file=sys.stderr)
    print(f"{count} cases, {failures} with unexpected differences", file=sys.stderr)
    sys.exit(failures > 0 or count == 0)


def scratch_parent() -> str | None:
    """Prefers memory, because each layer syncs its file system. tmpfs has user xattrs since Linux 6.6."""
    try:
        with tempfile.TemporaryFile(dir="/dev/shm") as file:
            os.setxattr(file.fileno(), "user.test", b"")
        space = os.statvfs("/dev/shm")
        return "/dev/shm" if space.f_bavail * space.f_frsize > 1 << 30 else None
    except OSError:
        return None


def main(directory: Path) -> None:
    match sys.argv[1:]:
        case ["record"]:
            seeds = range(int(os.environ.get("IMAGE_SEEDS", "100")))
            with containerd(directory) as oracle:
                answers = dict(pulls(oracle, seeds)) | dict(imports(oracle, seeds, directory))
            recording: Json = {"version": run("containerd", "--version").strip(), "seeds": len(seeds), "answers": answers}
            RECORDING.write_bytes(lzma.compress(json.dumps(recording, indent=1, sort_keys=True).encode()))
        case ["builders", stay, data]:
            with containerd(directory) as oracle:
                check(builders.results(oracle, Node(Path(stay), Path(data)), directory))
        case ["pulls"] | ["archives", _, _]:
            recording = json.loads(lzma.decompress(RECORDING.read_bytes()))
            seeds, node = range(recording["seeds"]), list(map(Path, sys.argv[2:]))
            actual = imports(Node(*node), seeds, directory) if node else pulls(Store(directory), seeds)
            check((name, recording["answers"][name], answer) for name, answer in actual)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    os.umask(0o022)
    with tempfile.TemporaryDirectory(prefix="forestay-images-", dir=scratch_parent()) as scratch:
        main(Path(scratch))
