"""Writes docs/api.md from the comments in proto/ringfence/v1. Run it as `scripts/api-reference`."""

from __future__ import annotations

import re
import sys
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PROTO = ROOT / "proto/ringfence/v1"
PAGE = ROOT / "docs/api.md"
# These come first; all other files follow in alphabetical order.
FIRST = ["lock", "session", "election", "kv", "watch"]

INTRODUCTION = """\
# The gRPC API

The package `ringfence.v1`, which members serve on their client port, with reflection.
[languages.md](languages.md) shows how to generate a client, and [Errors](#errors) lists every error
with its remedy. `scripts/api-reference` generates this page from
[the `.proto` files](../proto/ringfence/v1); edit those, not the page.
"""

BLOCK = re.compile(r"(service|message|enum|oneof) (\w+) \{(\})?")
CALL = re.compile(r"rpc (\w+)\((.+)\) returns \((.+)\);")
FIELD = re.compile(r"(?:(.+) )?(\w+) = (\d+)(?: \[.*\])?;")
IGNORED = re.compile(r"$|(syntax|package|import|option|reserved)\b")


@dataclass
class Row:
    """A call, a field, or a value of an enum."""

    name: str
    types: list[str]
    comment: list[str]
    oneof: str = ""


@dataclass
class Block:
    """A service, a message or an enum. A nested one has a dotted name."""

    kind: str
    name: str
    comment: list[str]
    rows: list[Row] = field(default_factory=list)


def parse(file: Path) -> Iterator[Block]:
    """Reads a file that has one declaration on each line, with its comment above it."""
    inside: list[Block] = []
    comment: list[str] = []
    oneof = ""
    for number, line in enumerate(map(str.strip, file.read_text("utf-8").splitlines()), 1):
        if line.startswith("//"):
            comment.append(line[2:].strip())
            continue
        if line == "}":
            if not oneof:
                inside.pop()
            oneof = ""
        elif (found := BLOCK.fullmatch(line)) and found[1] == "oneof":
            oneof = found[2]
        elif found:
            block = Block(
                found[1], f"{inside[-1].name}.{found[2]}" if inside else found[2], comment
            )
            yield block
            if not found[3]:
                inside.append(block)
        elif found := CALL.fullmatch(line):
            inside[-1].rows.append(Row(found[1], [found[2], found[3]], comment))
        elif not IGNORED.match(line):
            if not (found := FIELD.fullmatch(line)):
                sys.exit(f"{file}:{number}: expected one whole declaration or a comment: {line}")
            inside[-1].rows.append(Row(found[2], [found[1] or found[3]], comment, oneof))
        comment = []


def paragraphs(comment: list[str]) -> list[str]:
    return [" ".join(text.split()) for text in "\n".join(comment).split("\n\n") if text]


def prose(comment: list[str]) -> Iterator[str]:
    for text in paragraphs(comment):
        yield textwrap.fill(text, 100, break_on_hyphens=False, break_long_words=False) + "\n"


def link(name: str, label: str = "") -> str:
    return f"[{label or name}](#{name.replace('.', '').lower()})"


def linked_type(written: str, block: Block, names: set[str]) -> str:
    """Links the last word of a type such as `repeated Claim`, if the API defines it."""
    *words, last = written.split()
    name = next((name for name in (f"{block.name}.{last}", last) if name in names), None)
    return " ".join([*words, link(name, last) if name else last])


def describe(block: Block, names: set[str]) -> Iterator[str]:
    yield f"{'##' if block.kind == 'service' else '###'} {block.name}\n"
    yield from prose(block.comment)
    if block.kind == "service":
        for row in block.rows:
            request, response = (linked_type(written, block, names) for written in row.types)
            yield f"**`{block.name}.{row.name}`**: {request} → {response}\n"
            yield from prose(row.comment)
    elif block.rows:
        yield "| Value | Number | |" if block.kind == "enum" else "| Field | Type | |"
        yield "|---|---|---|"
        for row in block.rows:
            choice = f" (one of `{row.oneof}`)" if row.oneof else ""
            text = " ".join(paragraphs(row.comment)).replace("|", "\\|")
            yield f"| `{row.name}`{choice} | {linked_type(row.types[0], block, names)} | {text} |"
        yield ""
    else:
        yield "It has no fields.\n"


def errors() -> Iterator[str]:
    """The comment at the top of common.proto, with a table for each group of errors."""
    head = (PROTO / "common.proto").read_text("utf-8").split("\nsyntax")[0]
    lines = [line[2:].strip() for line in head.splitlines()]
    start = next(number for number, line in enumerate(lines) if line.startswith("|"))
    yield "## Errors\n"
    yield from prose(lines[:start])
    for number, line in enumerate(lines[start + 2 :]):
        if line.startswith("|"):
            yield line
        else:
            yield from [""] * bool(number) + [f"**{line}**\n", *lines[start : start + 2]]


def page() -> str:
    others = sorted({file.stem for file in PROTO.glob("*.proto")} - {*FIRST, "common"})
    own = [block for name in [*FIRST, *others] for block in parse(PROTO / f"{name}.proto")]
    shared = list(parse(PROTO / "common.proto"))
    names = {block.name for block in own + shared if block.kind != "service"}
    contents = [link(block.name) for block in own if block.kind == "service"]
    lines = [INTRODUCTION, " · ".join([*contents, "[Shared messages](#shared-messages)"]) + "\n"]
    lines += [line for block in own for line in describe(block, names)]
    lines += [
        "## Shared messages\n",
        *(line for block in shared for line in describe(block, names)),
    ]
    return "\n".join([*lines, *errors()]) + "\n"


def main() -> None:
    if sys.argv[1:] == ["check"]:
        if PAGE.read_text("utf-8") != page():
            sys.exit("docs/api.md is older than the .proto files. Run scripts/api-reference.")
    elif sys.argv[1:]:
        sys.exit("usage: scripts/api-reference [check]")
    else:
        PAGE.write_text(page(), "utf-8")


if __name__ == "__main__":
    main()
