"""Lists the public API of the stable crates, from rustdoc's JSON."""

from __future__ import annotations

import json
import os
import subprocess
from collections import defaultdict
from pathlib import Path
from typing import Any

from baseline import HERE, Listing
from builds import ROOT
from testbed import Failed

STABLE = [f"ringfence-{name}" for name in ("client", "gateway", "patterns", "proto", "testing")]
# Stable Rust can't name these traits.
COMPILERS_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}


def text(node: Any) -> str:
    """Renders a type without its modules and lifetimes, which may change harmlessly."""
    if isinstance(node, list):
        return ", ".join(filter(None, map(text, node)))
    if not isinstance(node, dict):
        return node if isinstance(node, str) and not node.startswith("'") else ""
    if "path" in node:
        arguments = text(node["args"])
        return str(node["path"]).split("::")[-1] + (f"<{arguments}>" if arguments else "")
    if "is_mutable" in node:
        return ("&mut " if node["is_mutable"] else "&") + text(node["type"])
    forms = {"tuple": "({})", "slice": "[{}]", "impl_trait": "impl {}", "dyn_trait": "dyn {}"}
    parts = (forms.get(key, "{}").format(text(node[key])) for key in node if key != "modifier")
    return ", ".join(filter(None, parts))


class Crate:
    """Lists each item under the paths by which an application reaches it."""

    def __init__(self, file: Path) -> None:
        document = json.loads(file.read_bytes())
        self.index = document["index"]
        self.listing: Listing = defaultdict(set)
        self.add(file.stem, self.index[str(document["root"])])

    def items(self, ids: list[Any]) -> list[Any]:
        return [self.index[str(one)] for one in ids if str(one) in self.index]

    def add_members(self, path: str, ids: list[Any]) -> None:
        for item in self.items(ids):
            use = item["inner"].get("use")
            if not use:
                self.add(f"{path}::{item['name']}", item)
            elif targets := self.items([use["id"]]):
                self.add(path if use["is_glob"] else f"{path}::{use['name']}", targets[0])
            else:
                self.listing.setdefault(f"{path}::{use['name']}", set())

    def add(self, path: str, item: Any) -> None:
        [(kind, inner)] = item["inner"].items()
        facts = self.listing[path]
        closed = "non_exhaustive" not in item["attrs"]
        if kind == "module":
            self.add_members(path, inner["items"])
        elif kind == "function":
            inputs = text([one for _, one in inner["sig"]["inputs"]])
            facts.add(f"fn({inputs}) -> {text(inner['sig']['output']) or '()'}")
            facts.update(word for word in ("async", "const") if inner["header"][f"is_{word}"])
        elif kind == "trait":
            self.add_members(path, inner["items"])
            required = [one["name"] for one in self.items(inner["items"]) if is_required(one)]
            facts.add(f"requires only {{{text([*inner['bounds'], *sorted(required)])}}}")
        elif kind == "enum":
            self.add_members(path, inner["variants"])
            if closed and not inner["has_stripped_variants"]:
                facts.add(exactly(self.items(inner["variants"])))
        elif kind in ("struct", "variant"):
            facts.update(self.fields(inner["kind"], closed))
        elif kind in ("constant", "assoc_const", "static", "type_alias"):
            facts.add(text(inner["type"]))
        if kind in ("struct", "enum"):
            self.add_impls(path, inner["impls"])

    def fields(self, shape: Any, closed: bool) -> list[str]:
        [ids] = shape.values() if isinstance(shape, dict) else [[]]
        if isinstance(ids, dict):
            closed &= not ids["has_stripped_fields"]
            ids = ids["fields"]
        fields = self.items(ids)
        facts = [f"{one['name']}: {text(one['inner'])}" for one in fields]
        return [*facts, exactly(fields)] if closed and len(fields) == len(ids) else facts

    def add_impls(self, path: str, ids: list[Any]) -> None:
        for block in (one["inner"]["impl"] for one in self.items(ids)):
            if not block["trait"]:
                self.add_members(path, block["items"])
            elif not block["blanket_impl"] and not block["is_negative"]:
                self.listing[path] |= {text(block["trait"])} - COMPILERS_TRAITS


def exactly(members: list[Any]) -> str:
    """One more field breaks a literal, and one more variant breaks a `match`."""
    return f"exactly {{{text(sorted(one['name'] for one in members))}}}"


def is_required(item: Any) -> bool:
    [(kind, inner)] = item["inner"].items()
    return not inner[{"function": "has_body", "assoc_type": "type", "assoc_const": "value"}[kind]]


def describe(root: Path, target: Path) -> Listing:
    """Calls cargo as `document` in scripts/gate/verify.sh does, to reuse clippy's work."""
    variables = {
        "RUSTC_WORKSPACE_WRAPPER": "clippy-driver",
        "CLIPPY_ARGS": "-Dwarnings" if root == ROOT else "--cap-lints=allow",
        "STABLE_CRATES": " ".join(STABLE),
        "RUSTDOC": str(HERE / "rustdoc-json"),
        "RUSTDOCFLAGS": "-Zunstable-options --output-format=json --cap-lints=allow",
        "CARGO_TARGET_DIR": str(target),
    }
    files = [target / f"doc/{name.replace('-', '_')}.json" for name in STABLE]
    command = ["cargo", "doc", "--locked", "--workspace", "--exclude=ringfence-simulation"]
    command += ["--no-deps", "--lib", "--example=leader_latch"]
    if subprocess.run(command, cwd=root, env=os.environ | variables).returncode:
        raise Failed("rustdoc failed")
    return {
        path: facts
        for file in files
        for path, facts in Crate(file).listing.items()
        if file.stem != "ringfence_proto" or path.startswith("ringfence_proto::v1::")
    }
