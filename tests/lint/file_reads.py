"""Rejects unbounded or blocking file reads in the kubelet and the image store: file_reads.py

Files that containers, images or plugins can write are read through `files::file_tree`. Any other read needs the comment
`// trusted: WHY` on the line above, unless it names a file below /proc, /sys or /etc, or only syncs.
"""

import re
import sys
from pathlib import Path

ROOT = Path("services/kubelet")
EXEMPT = re.compile(r"[/_]tests(/|\.rs$)")
TEST_MODULE = re.compile(r"^#\[cfg\(test\)\]\n(?:pub\S* )?mod \w+ \{.*?^\}", re.MULTILINE | re.DOTALL)
READ = re.compile(r"\b(fs::(read|read_to_string|copy)|text::read|File::open)\b|\.read\(true\)|\.read_to_(end|string)\(")
HARMLESS = re.compile(r'\("/(proc|sys|etc)/|sync_all\(|syncfs\(|\.take\([^)]+\)\.read_to_|^\s*//')


def unchecked_reads(source: str) -> list[int]:
    r"""The numbers of the offending lines.

    >>> unchecked_reads('fs::read(a)\n// trusted: own\nfs::read(b)\nfs::read("/proc/stat")\nFile::open(c)')
    [1, 5]
    """
    lines = ["", *TEST_MODULE.sub(lambda tests: "\n" * tests[0].count("\n"), source).splitlines()]
    return [
        number
        for number, line in enumerate(lines)
        if READ.search(line) and not HARMLESS.search(line) and "// trusted: " not in lines[number - 1]
    ]


def main() -> None:
    files = [file for file in sorted(ROOT.glob("**/src/**/*.rs")) if not EXEMPT.search(str(file))]
    if not files:
        sys.exit("found no source files: run this in the repository's root")
    found = [f"{file}:{number}" for file in files for number in unchecked_reads(file.read_text())]
    if found:
        sys.exit("\n".join([*found, "use file_tree::UntrustedFile here, or add `// trusted: WHY` on the line above"]))


if __name__ == "__main__":
    main()
