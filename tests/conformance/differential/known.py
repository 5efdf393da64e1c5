"""The differences that stay, from the files in known/."""
import pathlib
import re
from dataclasses import dataclass

from client import Failure

HERE = pathlib.Path(__file__).resolve().parent
PAGE = HERE.parents[2] / "docs/reference/differences.md"


@dataclass(frozen=True)
class Known:
    place: str
    # Of the row in the page.
    id: str
    pattern: re.Pattern[str]


def load(directory: pathlib.Path = HERE) -> list[Known]:
    entries = []
    for file in sorted((directory / "known").glob("*.txt")):
        row = ""
        for number, line in enumerate(file.read_text().splitlines(), 1):
            place = f"known/{file.name}:{number}"
            if heading := re.fullmatch(r"\[([a-z0-9-]+)\]", line):
                row = heading[1]
            elif line and not line.startswith("#"):
                try:
                    entries.append(Known(place, row, re.compile(line)))
                except re.error as error:
                    raise Failure(f"{place}: {error}") from error
    return entries


def without_reason(entries: list[Known]) -> list[Known]:
    rows = set(re.findall(r"^\| `([a-z0-9-]+)` \|", PAGE.read_text(), re.MULTILINE))
    return [entry for entry in entries if entry.id not in rows]
