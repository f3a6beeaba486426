"""The container image's file system and settings. tests/compat/containers has an engine."""

from __future__ import annotations

from image import Image
from support import Case, refusal, run


class Container(Case):
    def test_it_serves_without_root_and_knows_its_health(self) -> None:
        image = Image(self.directory)
        host = f"{self.network}.1"
        (volume,) = image.config["Volumes"]
        # An engine fills a new volume from the image, with its owner.
        run("cp", "-a", image.root / volume.lstrip("/"), self.directory / "volume")
        container = image.container(
            {volume: self.directory / "volume"}, {"RINGFENCE_METRICS_LISTEN": f"{host}:7621"}
        )
        server = [*container, *image.config["Entrypoint"]]
        dev = [*server, "--dev", f"--client-listen={host}:7601"]
        kind, *check = image.config["Healthcheck"]["Test"]
        self.assertEqual((kind, run(*container, "id", "-u")), ("CMD", "7601\n"))

        message = refusal(*dev, "--log-level=error", "--data-dir=/usr/data")
        self.assertRegex(message, r"^ringfenced: .*/usr/data.*Read-only file system.*\n\Z")

        refusal(*container, *check)
        member = self.start(*dev, f"--data-dir={volume}/first", "--founding-wait-ms=0")
        member.says("is ready on")
        run(*container, *check)
        message = refusal(*dev, "--log-level=error", f"--data-dir={volume}/second")
        self.assertRegex(message, rf"^ringfenced: .*{host}:76.*in use.*\n\Z")
        member.stop()

        stored = (f"RINGFENCE_DATA_DIR={volume}/third", "RINGFENCE_FOUNDING_WAIT_MS=0")
        self.first_lock([*container, *stored, "ringfenced"], [*container, "ringfence"])
