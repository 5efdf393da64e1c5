"""Rejects public functions of library crates whose error is a `String`: string_errors.py [--write] FILE...

string_errors.txt lists the remaining ones and may only shrink. `--write` rewrites it, after a fix or a move.
"""

import re
import sys
from collections import Counter
from pathlib import Path

LIST = Path(__file__).with_suffix(".txt")
TESTS = re.compile(r"(^|[/_])tests(/|\.rs$)")
SIGNATURE = re.compile(r"\bpub (?:const |async )*fn (\w+)([^{]*)\{")
INNERMOST = re.compile(r"(\w*)<([^<>]*)>")


def has_string_error(signature: str) -> bool:
    """Whether a signature contains `Result<_, String>`.

    >>> has_string_error("() -> Option<Result<Vec<[u8; 4]>, String>>")
    True
    >>> has_string_error("() -> Result<BTreeMap<String, String>>")
    False
    """
    while generics := INNERMOST.findall(signature):
        if any(name == "Result" and re.search(r",\s*String,?\s*$", arguments) for name, arguments in generics):
            return True
        signature = INNERMOST.sub("T", signature)
    return False


def is_in_library(file: str) -> bool:
    return not TESTS.search(file) and Path(file.partition("/src/")[0], "src/lib.rs").is_file()


def main() -> None:
    found = sorted(
        f"{file} {name}"
        for file in filter(is_in_library, sys.argv[1:])
        for name, signature in SIGNATURE.findall(Path(file).read_text())
        if has_string_error(signature)
    )
    if "--write" in sys.argv:
        LIST.write_text("".join(f"{function}\n" for function in found))
    present, listed = Counter(found), Counter(LIST.read_text().splitlines())
    problems = [f"{function}: use an error enum, or make the function pub(crate)" for function in present - listed]
    problems += [f"{function}: remove this line from {LIST.name}" for function in listed - present]
    if problems:
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main()
