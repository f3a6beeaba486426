"""Unpacks the container image, and runs commands in it as an engine would."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from support import inside, package, run


class Image:
    def __init__(self, directory: Path) -> None:
        layers, self.root = directory / "layers", directory / "image"
        layers.mkdir()
        self.root.mkdir()
        run("tar", "-xf", package("*-image-*.tar.gz"), "-C", layers)
        (manifest,) = json.loads((layers / "manifest.json").read_bytes())
        for layer in manifest["Layers"]:
            run("tar", "--numeric-owner", "-xf", layers / layer, "-C", self.root)
        self.names: list[str] = manifest["RepoTags"]
        self.config: Any = json.loads((layers / manifest["Config"]).read_bytes())["config"]

    def container(self, mounts: Mapping[str, Path], variables: Mapping[str, str]) -> list[str]:
        """Returns the words that run a command as the image's user, on a read-only root."""
        assignments = [f"{name}={value}" for name, value in variables.items()]
        entered = inside(self.root, self.config["User"], mounts, writable=False)
        return [*entered, "/usr/bin/env", "-i", *self.config["Env"], *assignments]
