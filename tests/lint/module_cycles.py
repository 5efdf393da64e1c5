#!/usr/bin/env python3
"""Finds import cycles among the top-level modules of Rust crates. Exits with 1 if there is one.

Without arguments, checks every library and binary of the workspace against known_cycles.txt.
The crate root counts as a module, `crate`. A name that it only imports counts for the module that it comes from.
Code under `#[cfg(test)]` does not count. Only paths are read: a call of a method that another module defines is not seen.
"""

import argparse
import json
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from graphlib import TopologicalSorter
from pathlib import Path

WORKSPACE = Path(__file__).resolve().parents[2]
KNOWN_CYCLES = "tests/lint/known_cycles.txt"
ROOT = "crate"
TOKEN = re.compile(
    r"""//[^\n]* | /\*.*?\*/
    | [bc]?r(\#*)".*?"\1 | [bc]?"(?:\\.|[^"\\])*" | b?'(?:\\.[^']*|[^'\\])'
    | (?:r\#)?\w+ | :: | \S""",
    re.VERBOSE | re.DOTALL,
)
TEST_ONLY = re.compile(r"cfg\(test\)|cfg\(all\((?:[^()]*,)?test[,)].*")
DEFINITIONS = {"const", "enum", "fn", "mod", "static", "struct", "trait", "type", "union"}
OPENING, CLOSING = {"(", "[", "{"}, {")", "]", "}"}

Names = tuple[str, ...]
# For each module, the modules that it uses, and where.
Graph = dict[str, dict[str, list[str]]]


class Tokens:
    """The tokens of a file without its comments, and a position in them."""

    def __init__(self, file: Path) -> None:
        self.file = file
        self.text = file.read_text(encoding="utf-8")
        self.matches = [match for match in TOKEN.finditer(self.text) if not match[0].startswith(("//", "/*"))]
        self.position = 0

    def peek(self, ahead: int = 0) -> str:
        index = self.position + ahead
        return self.matches[index][0] if index < len(self.matches) else ""

    def take(self) -> str:
        self.position += 1
        return self.peek(-1)

    def take_if(self, token: str) -> bool:
        return self.peek() == token and bool(self.take())

    def take_group(self) -> str:
        """Takes one token, or a bracket with all that it encloses."""
        text = self.take()
        if text in OPENING:
            while self.peek() and self.peek() not in CLOSING:
                text += self.take_group()
            text += self.take()
        return text

    def skip_item(self) -> None:
        """Skips an item, statement, field or match arm."""
        ends = {";", ",", "{"}
        while self.peek() and self.peek() not in CLOSING:
            token = self.peek()
            self.take_group()
            if token in ends:
                return
            if token in DEFINITIONS or token in ("impl", "let"):
                ends.discard(",")

    def take_paths(self, prefix: Names = ()) -> Iterator[tuple[Names, str, str]]:
        """Takes a path or the tree of a `use`. Yields each path, the name that it would bind, and its place."""
        if self.take_if("{"):
            while self.peek() and not self.take_if("}"):
                yield from self.take_paths(prefix)
                self.take_if(",")
            return
        name = self.take()
        path = prefix if name == "self" and prefix else (*prefix, name)
        if self.peek(1) != "<" and self.take_if("::"):
            yield from self.take_paths(path)
            return
        line = self.text.count("\n", 0, self.matches[self.position - 1].start()) + 1
        yield path, self.take() if self.take_if("as") else path[-1], f"{self.file}:{line}"


@dataclass
class Crate:
    """What the modules of a crate define and name. Paths begin at the crate root."""

    modules: set[str] = field(default_factory=set)
    # The names that each module defines or imports.
    names: dict[Names, set[str]] = field(default_factory=dict)
    root_imports: dict[str, Names] = field(default_factory=dict)
    root_globs: list[Names] = field(default_factory=list)
    # The top-level module that names a path, the path, and the place.
    references: list[tuple[str, Names, str]] = field(default_factory=list)

    def read(self, tokens: Tokens, module: Names, folder: Path) -> None:
        """Reads the body of `module`, whose submodules have their files in `folder`."""
        names = self.names.setdefault(module, set())
        depth = 0
        file = None
        while depth >= 0 and (token := tokens.peek()):
            if token == "#" and tokens.peek(1) in ("[", "!"):
                tokens.take()
                is_inner = tokens.take_if("!")
                attribute = tokens.take_group()[1:-1]
                if TEST_ONLY.fullmatch(attribute):
                    file = None
                    tokens.skip_item()
                    while is_inner and tokens.peek() and tokens.peek() not in CLOSING:
                        tokens.skip_item()
                elif attribute.startswith('path="'):
                    file = tokens.file.parent / attribute.split('"')[1]
            elif token == "mod" and tokens.peek(2) in (";", "{"):
                tokens.take()
                names.add(tokens.peek())
                self.read_submodule(tokens, (*module, tokens.take()), folder, file)
                file = None
            elif tokens.take_if("use"):
                self.read_use(tokens, module)
            elif token in DEFINITIONS and depth == 0:
                tokens.take()
                names.add(tokens.peek())
            elif token.isidentifier() and (tokens.peek(1) == "::" or (not module and tokens.peek(-1) != ".")):
                for path, _, place in tokens.take_paths():
                    # A word by itself is a variable or a field, also if a module has its name.
                    if len(path) > 1 or token in self.root_imports:
                        self.refer(module, path, place)
            else:
                depth += {"{": 1, "}": -1}.get(tokens.take(), 0)

    def read_submodule(self, tokens: Tokens, module: Names, parent: Path, file: Path | None) -> None:
        self.modules.add(module[0])
        folder = parent / module[-1].removeprefix("r#")
        if tokens.take() == "{":
            self.read(tokens, module, folder)
        elif file:
            self.read(Tokens(file), module, file.parent)
        else:
            beside = folder.with_suffix(".rs")
            self.read(Tokens(beside if beside.exists() else folder / "mod.rs"), module, folder)

    def read_use(self, tokens: Tokens, module: Names) -> None:
        for path, name, place in tokens.take_paths():
            if module:
                self.names[module].add(name)
                self.refer(module, path, place)
            elif name == "*":
                self.root_globs.append(from_root(module, path)[:-1])
            else:
                self.root_imports[name] = from_root(module, path)

    def refer(self, module: Names, path: Names, place: str) -> None:
        if path := from_root(module, path):
            self.references.append((module[0] if module else ROOT, path, place))

    def owner(self, path: Names) -> str | None:
        """The top-level module that `path` leads into; None if it is of another crate."""
        name = path[0]
        if name in self.modules:
            return name
        if name == "*" or name in self.names[()]:
            return ROOT
        globs = (glob for glob in self.root_globs if name in self.names.get(glob, ()))
        source = self.root_imports.get(name) or next(globs, None)
        return self.owner(source) if source and source[0] != name else None

    def graph(self) -> Graph:
        graph: Graph = {module: {} for module in sorted({ROOT, *self.modules})}
        for user, path, place in self.references:
            used = self.owner(path)
            if used and used != user:
                graph[user].setdefault(used, []).append(f"{place}: {'::'.join(path)}")
        return graph


def from_root(module: Names, path: Names) -> Names:
    """`path`, which stands in `module`, as seen from the crate root."""
    if path[:1] == ("crate",):
        return path[1:]
    if path[:1] == ("self",):
        return from_root(module, path[1:])
    if path[:1] == ("super",):
        return from_root(module[:-1], path[1:])
    return module + path


def reachable(graph: Graph, start: str) -> set[str]:
    found: set[str] = set()
    pending = [start]
    while pending:
        new = graph[pending.pop()].keys() - found
        found |= new
        pending += new
    return found


def cycles(graph: Graph) -> list[Names]:
    """The groups of modules in which each leads to each other: the strongly connected components."""
    reach = {module: reachable(graph, module) for module in graph}
    groups = {tuple(sorted(other for other in reach[module] if module in reach[other])) for module in graph}
    return sorted(group for group in groups if group)


def print_cycle(root: Path, graph: Graph, cycle: Names, places_max: int) -> None:
    print(f"{root}: these modules import each other: {', '.join(cycle)}")
    for user in cycle:
        for used in sorted(graph[user].keys() & cycle):
            places = graph[user][used]
            print(f"  {user} -> {used} ({len(places)})")
            for place in places[:places_max]:
                print(f"    {place}")


def read_graph(root: Path) -> Graph:
    crate = Crate()
    crate.read(Tokens(root), (), root.parent)
    return crate.graph()


def workspace_roots() -> Iterator[Path]:
    metadata = subprocess.check_output(["cargo", "metadata", "--format-version=1", "--no-deps", "--offline"], cwd=WORKSPACE)
    for package in json.loads(metadata)["packages"]:
        for target in package["targets"]:
            if not {"test", "example", "bench", "custom-build"}.intersection(target["kind"]):
                yield Path(target["src_path"]).resolve()


def differences(found: set[str], known: set[str]) -> list[str]:
    """Compares the modules that are in a cycle with the listed ones.

    >>> differences({"lib.rs a", "lib.rs b"}, {"lib.rs b", "lib.rs c"})
    ['lib.rs a: new import cycle', 'lib.rs c: no longer in a cycle; remove it from tests/lint/known_cycles.txt']
    """
    new = [f"{entry}: new import cycle" for entry in sorted(found - known)]
    return new + [f"{entry}: no longer in a cycle; remove it from {KNOWN_CYCLES}" for entry in sorted(known - found)]


def check_workspace(places_max: int) -> int:
    known = {line for line in (WORKSPACE / KNOWN_CYCLES).read_text().splitlines() if line and not line.startswith("#")}
    found: set[str] = set()
    for root in workspace_roots():
        graph = read_graph(root)
        for cycle in cycles(graph):
            entries = {f"{root.relative_to(WORKSPACE)} {module}" for module in cycle}
            found |= entries
            if entries - known:
                print_cycle(root, graph, cycle, places_max)
    problems = differences(found, known)
    for problem in problems:
        print(problem)
    return int(bool(problems))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("crates", nargs="*", type=Path, metavar="CRATE", help="a folder with src/lib.rs or src/main.rs")
    parser.add_argument("--places", type=int, default=3, metavar="N", help="places to show for each edge (default: 3)")
    parser.add_argument("--order", action="store_true", help="without a cycle, list each module after those that it uses")
    arguments = parser.parse_args()
    if not arguments.crates:
        return check_workspace(arguments.places)
    has_cycle = False
    for folder in arguments.crates:
        roots = [root for root in (folder / "src/lib.rs", folder / "src/main.rs") if root.exists()]
        if not roots:
            parser.error(f"{folder} has neither src/lib.rs nor src/main.rs")
        for root in roots:
            graph = read_graph(root)
            found = cycles(graph)
            has_cycle |= bool(found)
            for cycle in found:
                print_cycle(root, graph, cycle, arguments.places)
            if arguments.order and not found:
                for module in TopologicalSorter(graph).static_order():
                    print(f"{module}:", *sorted(graph[module]))
    return int(has_cycle)


if __name__ == "__main__":
    sys.exit(main())
