#!/usr/bin/env python3
"""Checks that the programs' libraries get the same features whichever package is selected, so that each is compiled once.

With --write, rewrites the manifest of workspace-hack so that they do.
"""

import json
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

HACK = "workspace-hack"
MANIFEST = Path(__file__).resolve().parents[2] / "deploy" / HACK / "Cargo.toml"
MARK = "# The rest is written by tests/lint/features.py --write.\n"
PROGRAMS = ["--edges=no-dev", "--package=forestay", "--package=stay", f"--package={HACK}"]
# Only with a named target does cargo tell apart what runs during the build.
TREE = ["tree", "--target=x86_64-unknown-linux-gnu", "--charset=ascii", "--format={p};{f}"]
LINE = re.compile(
    r"(?P<indent>[|` -]*)(?:\[(?P<section>.*)\]|(?P<name>\S+) v(?P<version>[^ ;]+)(?P<notes>.*);(?P<features>\S*))"
)


class Library(NamedTuple):
    is_for_build: bool
    name: str
    version: str


Features = dict[Library, list[str]]


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", "--quiet", "--color=never", *arguments], text=True, cwd=MANIFEST.parent)


def features(selection: list[str]) -> Features:
    found: Features = {}
    # By depth in the tree: whether the package above runs during the build, and the heading that the lines stand under.
    below_build = {0: False}
    section = {0: ""}
    for line in filter(None, map(LINE.match, cargo(*TREE, *selection).splitlines())):
        depth = len(line["indent"]) // 4
        if line["section"]:
            section[depth + 1] = line["section"]
            continue
        is_for_build = below_build[depth] or section[depth] == "build-dependencies" or "(proc-macro)" in line["notes"]
        below_build[depth + 1], section[depth + 1] = is_for_build, ""
        if "(/" not in line["notes"]:
            found[Library(is_for_build, line["name"], line["version"])] = re.findall(r"[^,]+", line["features"])
    return found


def varying() -> Features:
    """The programs' libraries that lack a feature in some selection, with all of theirs."""
    packages = json.loads(cargo("metadata", "--format-version=1", "--no-deps"))["packages"]
    selections = [[f"--package={package['id']}"] for package in packages if package["dependencies"]]
    whole, programs = features(["--workspace"]), features(PROGRAMS)
    with ThreadPoolExecutor(2) as pool:
        parts = [programs, *pool.map(features, selections)]
    return {library: whole[library] for part in parts for library in part.keys() & programs if part[library] != whole[library]}


def tables(libraries: Features) -> str:
    text = ""
    for heading, is_for_build in [("dependencies", False), ("build-dependencies", True)]:
        text += f"\n[{heading}]\n"
        for library in filter(lambda library: library.is_for_build == is_for_build, sorted(libraries)):
            major, minor = library.version.split(".")[:2]
            version = f"0.{minor}" if major == "0" else major
            is_ambiguous = any(other.name == library.name and other.version != library.version for other in libraries)
            alias = f"{library.name}-{version.replace('.', '-')}"
            key = f'{alias} = {{ package = "{library.name}",' if is_ambiguous else f"{library.name} = {{"
            text += f'{key} version = "{version}", default-features = false, features = {json.dumps(libraries[library])} }}\n'
    return text


def main() -> str | None:
    if sys.argv[1:] == ["--write"]:
        head = MANIFEST.read_text().partition(MARK)[0] + MARK
        MANIFEST.write_text(head)
        listed: Features = {}
        # What is listed brings further libraries into each selection.
        while (more := varying()).keys() - listed.keys():
            listed |= more
            MANIFEST.write_text(head + tables(listed))
    elif sys.argv[1:]:
        return "usage: tests/lint/features.py [--write]"
    if names := sorted({library.name for library in varying()}):
        return (
            f"these libraries are compiled with several sets of features: {', '.join(names)}. "
            f"Give each package the dev-dependency {HACK}, and run tests/lint/features.py --write"
        )
    return None


if __name__ == "__main__":
    sys.exit(main())
