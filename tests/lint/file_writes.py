"""Rejects copies of write-then-rename in product code: file_writes.py FILE...

Files are replaced through `files::write` or `files::Draft`. A function that creates a file and then renames something for
another purpose needs the comment `// rename: WHY`.
"""

import re
import sys
from pathlib import Path

from file_reads import TEST_MODULE

EXEMPT = re.compile(r"(^|[/_])tests(/|\.rs$)|^services/shared/files/")
FUNCTION = re.compile(r"\bfn (\w+)(.*?)(?=\bfn \w|\Z)", re.DOTALL)
WRITE_THEN_RENAME = re.compile(
    r"(fs::(write|copy)|File::(create|options)|OpenOptions|NamedTempFile).*(\brename|\.persist)\(", re.DOTALL
)


def copies(source: str) -> list[str]:
    """The names of the offending functions.

    >>> copies("fn a() { fs::write(x); fs::rename(x, y) } fn b() { fs::write(x) } fn c() { fs::rename(x, y) }")
    ['a']
    >>> copies("fn a() { fs::write(x); fs::rename(y, z) // rename: a directory")
    []
    """
    functions = FUNCTION.findall(TEST_MODULE.sub("", source))
    return [name for name, body in functions if WRITE_THEN_RENAME.search(body) and "// rename: " not in body]


def main() -> None:
    files = [file for file in sys.argv[1:] if not EXEMPT.search(file)]
    found = [f"{file}: {name}" for file in files for name in copies(Path(file).read_text())]
    if found:
        sys.exit("\n".join([*found, "use files::write or files::Draft here, or add `// rename: WHY`"]))


if __name__ == "__main__":
    main()
