#!/usr/bin/env python3
"""Records what kubectl takes and prints, for the tests of stay: record.py PATH-OF-KUBECTL. It needs no cluster.

flags.txt is written anew. templates.txt has two lines for each case: flags, separated by tabs, and what kubectl prints with them
for object.json, as JSON; null where it fails. To add a case, append its flags and a line `null`, and record.
"""

import json
import re
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).parent


def kubectl(*words):
    """What kubectl prints, or None if it fails."""
    done = subprocess.run([sys.argv[1], *words], capture_output=True, check=False)
    return done.stdout.decode() if done.returncode == 0 else None


def flags(text):
    found = re.findall(r"^    (?:(-\w), )?(--[\w-]+)=(.*):$", text, re.MULTILINE)
    return [
        long + ("," + short if short else "") + ("" if default in ("true", "false") else "=")
        for short, long, default in found
    ]


def commands(path):
    """A line for the command, and for each one below it."""
    text = kubectl(*path, "--help")
    yield " ".join([" ".join(["kubectl", *path]) + ":", *flags(text if path else kubectl("options"))])
    for section in re.findall(r"Commands[^\n]*:\n((?:  \S.*\n)+)", text):
        for name in re.findall(r"^  (\S+)", section, re.MULTILINE):
            yield from commands([*path, name])


def main():
    version = json.loads(kubectl("version", "--client", "-o", "json"))["clientVersion"]["gitVersion"]
    lines = [f"# Written by record.py from the help of kubectl {version}.", *commands([])]
    (HERE / "flags.txt").write_text("\n".join(lines) + "\n")
    unchanged = ["patch", "--local", "--type=merge", "-p", "{}", "-f", str(HERE / "object.json")]
    templates = HERE / "templates.txt"
    cases = templates.read_text().splitlines()[::2]
    answers = [json.dumps(kubectl(*unchanged, *case.split("\t")), ensure_ascii=False) for case in cases]
    templates.write_text("".join(f"{case}\n{answer}\n" for case, answer in zip(cases, answers, strict=True)))


if __name__ == "__main__":
    main()
