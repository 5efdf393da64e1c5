"""Refuses literals of well-known keys, phases and condition states in product code: names.py FILE...

The names are read from their homes in the crate `objects`. Tests may spell them out. A word that only looks like one,
such as YAML's `True`, is allowed by the comment `// literal: WHY` on its line or alone on the line above.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

HOME = Path("services/shared/objects/src")
MODULES = ("annotation", "condition", "finalizer", "label", "phase", "secret_type", "signer", "taint")
# These declare other names with the same words.
OTHER_HOMES = ("condition/types", "reason")
# The store and the wire contracts stand below `objects`.
PRODUCT = re.compile(r"(cli|services)/(.*/)?src/")
TESTS = re.compile(r"[/_-](tests|testing)(/|\.rs$)")
# What stands before the heading of a table's column.
HEADINGS = ("Column::text(", "Column::integer(")

TOKEN = re.compile(
    r"""//[^\n]* | /\*.*?\*/
    | \b[bc]?r(?P<hashes>\#*)"(?P<raw>.*?)"(?P=hashes)
    | "(?P<text>(?:\\.|[^"\\])*)"
    | '(?:\\.[^']*|[^'\\])'
    | \#\[cfg\(test\)\] | \b(?:fn|impl)\b | [][(){};,]""",
    re.VERBOSE | re.DOTALL,
)
TEST_MODULE = re.compile(r"#\[cfg\(test\)\]\s*(?:pub\S* )?mod (\w+);")
DECLARATION = re.compile(r'pub mod (\w+) \{|pub const (\w+): &str =\s*"([^"]+)"')


def well_known() -> dict[str, list[str]]:
    """The constants for each text, but for plain words such as `kubernetes`, which mean other things too."""
    names: dict[str, list[str]] = {}
    for module in MODULES:
        declarations = DECLARATION.findall((HOME / f"{module}.rs").read_text())
        if not declarations:
            sys.exit(f"{HOME}/{module}.rs declares no name")
        path = module
        for inner, name, text in declarations:
            if inner:
                path = f"{module}::{inner}"
            elif not re.fullmatch("[a-z]+", text):
                names.setdefault(text, []).append(f"objects::{path}::{name}")
    return names


def literals(source: str) -> Iterator[tuple[int, str]]:
    r"""The offset and text of each string outside of comments and of what has `#[cfg(test)]`.

    >>> def texts(source): return [text for _, text in literals(source)]
    >>> texts('f("a", \'"\', r#"b"c"#); // "d"')
    ['a', 'b"c']
    >>> texts('#[cfg(test)] fn f<A, B>(a: [u8; 1]) { "a}" } "b" #[cfg(test)] mod tests; "c"')
    ['b', 'c']
    >>> texts('S { #[cfg(test)] a: "a", b: "b", #[cfg(test)] c: "c" } "d"')
    ['b', 'd']
    """
    depth = 0
    test_depth: int | None = None
    test_ends = ""
    for token in TOKEN.finditer(source):
        word = token[0]
        depth += (word in "([{") - (word in ")]}")
        if test_depth is None:
            if word == "#[cfg(test)]":
                test_depth, test_ends = depth, ",;}"
            elif text := token["text"] or token["raw"]:
                yield token.start(), text
        elif depth == test_depth and word in ("fn", "impl"):
            test_ends = ";}"
        elif depth < test_depth or (depth == test_depth and word in test_ends):
            test_depth = None


def product_sources(files: list[str]) -> dict[Path, str]:
    """The text of each file that is no test and no home."""
    sources = {Path(file): Path(file).read_text() for file in files if PRODUCT.match(file) and not TESTS.search(file)}
    left_out = {HOME / module for module in MODULES + OTHER_HOMES}
    for file, source in sources.items():
        folder = file.parent if file.stem in ("lib", "main", "mod") else file.with_suffix("")
        left_out.update(folder / module for module in TEST_MODULE.findall(source))
    return {file: text for file, text in sources.items() if left_out.isdisjoint([file.with_suffix(""), *file.parents])}


def findings(source: str, names: dict[str, list[str]]) -> Iterator[str]:
    r"""A line for each literal that is a name, or a selector that begins with one.

    >>> list(findings('"a/b={}"\n// literal: why\n"a/b"\n"a/b" // literal: why\n"a/b"', {"a/b": ["B"]}))
    ['1: "a/b={}": use B', '5: "a/b": use B']
    """
    lines = ["", *source.split("\n")]
    for offset, text in literals(source):
        constants = names.get(text.partition("=")[0])
        if constants and not source.endswith(HEADINGS, 0, offset):
            line = source.count("\n", 0, offset) + 1
            if "// literal: " not in lines[line] and not lines[line - 1].lstrip().startswith("// literal: "):
                yield f'{line}: "{text}": use {" or ".join(constants)}'


def main() -> None:
    names = well_known()
    sources = product_sources(sys.argv[1:])
    if not sources:
        sys.exit("none of the files is product code")
    found = [f"{file}:{finding}" for file, source in sources.items() for finding in findings(source, names)]
    if found:
        sys.exit("\n".join([*found, "Where the word means something else, say so: // literal: WHY"]))


if __name__ == "__main__":
    main()
