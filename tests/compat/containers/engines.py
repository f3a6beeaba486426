"""Gives each trial the release's files, and the way to the one engine that the caller has named."""

from __future__ import annotations

import io
import json
import os
import secrets
import shlex
import shutil
import tarfile
import tempfile
from argparse import Namespace
from pathlib import Path
from typing import ClassVar

from testbed import Failed, output
from testbed.manual import ROOT

# These could lead a tool to another cluster or engine.
MISLEADING = ("RINGFENCE", "HELM_", "KUBE", "DOCKER_CONTEXT", "DOCKER_HOST", "COMPOSE_")


def package(directory: Path, pattern: str) -> Path:
    found = list(directory.glob(pattern))
    if len(found) != 1:
        raise Failed(f"{directory} needs exactly one file {pattern}")
    return found[0]


def rename_image(source: Path, name: str, copy: Path) -> None:
    with tarfile.open(source, "r|gz") as old, tarfile.open(copy, "w") as new:
        for entry in old:
            content = old.extractfile(entry) if entry.isfile() else None
            if content and entry.name == "manifest.json":
                (manifest,) = json.load(content)
                changed = json.dumps([{**manifest, "RepoTags": [name]}]).encode()
                entry.size = len(changed)
                content = io.BytesIO(changed)
            # Only old engines read that list of names.
            if entry.name != "repositories":
                new.addfile(entry, content)


class Engine:
    name: ClassVar[str]
    tools: ClassVar[tuple[str, ...]]
    jobs = 1

    def __init__(self, options: Namespace) -> None:
        self.options = options
        self.chart = package(options.packages, "ringfence-*-chart.tgz")
        self.image = package(options.packages, "ringfence-*-image-*.tar.gz")
        self.version = self.chart.name.removeprefix("ringfence-").removesuffix("-chart.tgz")

    def prepare(self) -> None:
        """Runs once, before the trials."""

    def furnish(self, place: Path) -> dict[str, str]:
        """Fills a trial's directory, and returns its environment."""
        for file in (self.chart, self.image):
            (place / file.name).symlink_to(file)
        for folder in ("cluster/compose", "cluster/kubernetes"):
            shutil.copytree(ROOT / folder, place / folder)
        kept = {name: it for name, it in os.environ.items() if not name.startswith(MISLEADING)}
        return {**kept, "KUBECONFIG": str(place / "kubeconfig"), "CHART": self.chart.name}


class Docker(Engine):
    name = "docker"
    tools = ("docker", "openssl")

    def furnish(self, place: Path) -> dict[str, str]:
        return {
            **super().furnish(place),
            "DOCKER_HOST": self.options.docker,
            # The file's own name may be that of a developer's cluster.
            "COMPOSE_PROJECT_NAME": f"ringfence-trial-{secrets.token_hex(4)}",
            "IMAGE": f"localhost/ringfence:{self.version}",
        }


class Kubernetes(Engine):
    name = "kubernetes"
    tools = ("kubectl", "helm", "openssl")

    def prepare(self) -> None:
        self.jobs = self.options.jobs
        view = ("config", "view", "--minify", "--flatten", "--output=json")
        self.config = output("kubectl", f"--context={self.options.context}", *view)
        self.images = {
            "IMAGE": f"registry.example.net/ringfence:{self.version}",
            "LAST_IMAGE": "localhost/ringfence:last-release",
        }
        last = package(self.options.last_packages, "ringfence-*-image-*.tar.gz")
        with tempfile.TemporaryDirectory(prefix="ringfence-image-") as directory:
            for source, name in zip((self.image, last), self.images.values()):
                rename_image(source, name, Path(directory, "image.tar"))
                output(*shlex.split(self.options.load), Path(directory, "image.tar"))

    def furnish(self, place: Path) -> dict[str, str]:
        environment = super().furnish(place)
        namespace = f"ringfence-trial-{secrets.token_hex(4)}"
        config = json.loads(self.config)
        config["contexts"][0]["context"]["namespace"] = namespace
        file = Path(environment["KUBECONFIG"])
        file.touch(0o600)
        file.write_text(json.dumps(config), encoding="utf-8")
        last_chart = package(self.options.last_packages, "ringfence-*-chart.tgz")
        return {**environment, **self.images, "LAST_CHART": str(last_chart), "NAMESPACE": namespace}
