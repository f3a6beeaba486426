"""Checks that each relative link of the manual and the READMEs leads to a file and a heading."""

from __future__ import annotations

import re
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote, urlsplit

ROOT = Path(__file__).resolve().parents[3]
FENCED = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
LINK = re.compile(r'(?:\]\(|\b(?:src|href)="|^\[[^]]+\]: )([^)"\s]+)', re.MULTILINE)


def prose(page: Path) -> str:
    return FENCED.sub("", page.read_text(encoding="utf-8"))


def anchors(page: Path) -> Iterator[str]:
    """Yields the anchors that GitHub gives the page's headings."""
    seen: Counter[str] = Counter()
    for heading in re.findall(r"^#+ (.*)", prose(page), re.MULTILINE):
        anchor = re.sub(r"\]\([^)]*\)|[^\w -]", "", heading.strip().lower()).replace(" ", "-")
        yield f"{anchor}-{seen[anchor]}" if seen[anchor] else anchor
        seen[anchor] += 1


def broken(page: Path) -> Iterator[str]:
    for link in LINK.findall(re.sub(r"(`+).+?\1", "", prose(page), flags=re.DOTALL)):
        url = urlsplit(link)
        if url.scheme:
            continue
        target = page.parent / unquote(url.path) if url.path else page
        if not target.exists():
            yield f"{link}: no such file"
        elif url.fragment and target.suffix == ".md" and url.fragment not in anchors(target):
            yield f"{link}: no such heading"


def main() -> None:
    pages = [*sorted(ROOT.glob("*.md")), *sorted((ROOT / "docs").rglob("*.md"))]
    pages += [ROOT / "scripts/README.md", *sorted(ROOT.glob("simulation/*/README.md"))]
    problems = [f"{page.relative_to(ROOT)}: {one}" for page in pages for one in broken(page)]
    if problems:
        sys.exit("\n".join(problems))
    print(f"the links of {len(pages)} pages work")


if __name__ == "__main__":
    main()
