"""Builds docs/ with mdBook, and checks the links of the result: manual_site.py MDBOOK DIRECTORY."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"
LINK = re.compile(r"\[([^\[\]]+)\]\((?![a-z]+:|#)([^)#\s]+)[^)\s]*\)")
SETTINGS = """
[book]
title = "Forestay"

[build]
create-missing = false

[output.html]
no-section-label = true
fold = { enable = true }
print = { enable = false }
search = { chapter = { design = { enable = false } } }
"""


def without_source_links(page: Path, text: str) -> str:
    """Replaces links to files outside the manual with their paths, because the site does not contain them."""

    def replace(link: re.Match[str]) -> str:
        target = (page.parent / link[2]).resolve()
        if target.is_relative_to(DOCS):
            return link[0]
        path = str(target.relative_to(DOCS.parent))
        return f"`{path}`" if path.endswith(link[1]) else f"{link[1]} (`{path}` in the source)"

    return LINK.sub(replace, text)


def stage(source: Path) -> None:
    """Copies the manual, and adds the design records to its table of contents."""
    shutil.copytree(DOCS, source)
    for page in DOCS.rglob("*.md"):
        text = without_source_links(page, page.read_text()).replace("[table of contents](SUMMARY.md)", "sidebar")
        (source / page.relative_to(DOCS)).write_text(text)
    with (source / "SUMMARY.md").open("a") as summary:
        summary.write("- [Design records](design/index.md)\n")
        for page in sorted(set(DOCS.glob("design/*.md")) - {DOCS / "design/index.md"}):
            title = page.read_text().partition("\n")[0].removeprefix("# ")
            summary.write(f"  - [{title}](design/{page.name})\n")


def problems(book: Path) -> list[str]:
    pages = {page: page.read_text() for page in book.rglob("*.html")}
    found = [
        f"{page} is missing from SUMMARY.md"
        for page in DOCS.glob("*/*.md")
        if book / page.relative_to(DOCS).with_suffix(".html") not in pages
    ]
    for page, text in pages.items():
        content = text.partition("<main>")[2].partition("</main>")[0]
        for path, anchor in re.findall(r'(?:href|src)="(?![a-z]+:)([^"#]*)#?([^"]*)"', content):
            target = (page.parent / path).resolve() if path else page
            if not target.is_file() or (anchor and f'id="{anchor}"' not in pages[target]):
                found.append(f"{page}: broken link to {path}#{anchor}")
    return found


def main(mdbook: str, directory: Path) -> None:
    shutil.rmtree(directory / "src", ignore_errors=True)
    stage(directory / "src")
    (directory / "book.toml").write_text(SETTINGS)
    subprocess.run([mdbook, "build", directory], check=True)
    if found := problems(directory / "book"):
        sys.exit("\n".join(found))
    print(f"The site is at {directory}/book/index.html")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]).resolve())
