"""The Debian package, in a minimal Debian root."""

from __future__ import annotations

import re

from support import Case, inside, package, refusal, run


class Debian(Case):
    def test_install_upgrade_and_purge(self) -> None:
        root = self.directory / "root"
        # In a namespace of its own, so that an interrupted run leaves no mounts behind.
        minimal = ("mmdebstrap", "--quiet", "--variant=essential", "--include=passwd", "bookworm")
        run("unshare", "--mount", *minimal, root)
        shell = [*inside(root, mounts={"/package.deb": package("*.deb")}), "env", "-i"]
        shell.append("PATH=/usr/sbin:/usr/bin:/sbin:/bin")
        server = [*shell, "setpriv", "--reuid=ringfence", "--regid=ringfence", "--clear-groups"]
        server += ["ringfenced"]
        configured = [*server, "--config", "/etc/ringfence/node.toml"]

        self.assertIn("set cluster, node_id and members", run(*shell, "dpkg", "-i", "package.deb"))
        self.assertEqual(run(*shell, "dpkg", "--verify", "ringfence"), "")
        self.assertTrue((root / "usr/share/ringfence/alerts.yaml").exists())
        self.first_lock(server, [*shell, "ringfence"])

        # The root lacks systemd's own units.
        unit = root / "lib/systemd/system/ringfenced.service"
        verify = ("verify", "--man=no", "--recursive-errors=no", f"--root={root}", unit)
        run("systemd-analyze", *verify)
        run("systemd-analyze", "security", "--offline=true", "--threshold=20", unit)

        # The file that the package brings founds nothing.
        message = refusal(*configured)
        for key in ("cluster", "node_id"):
            self.assertIn(f"{key} is missing", message)
        host = f"{self.network}.1"
        file = root / "etc/ringfence/node.toml"
        text = file.read_text(encoding="utf-8").replace("0.0.0.0", host)
        text, edits = re.subn(r"^#(?=\w)", "", text, flags=re.MULTILINE)
        self.assertEqual(edits, 3)
        file.write_text(text, encoding="utf-8")
        run(*configured, "--check-config")
        alone = (f"--members=1={host}:7601/{host}:7611", "--founding-wait-ms=0")
        member = self.start(*configured, *alone)
        member.says("is ready on")
        member.stop()

        self.assertNotIn("set cluster", run(*shell, "dpkg", "-i", "package.deb"))
        self.assertEqual(file.read_text(encoding="utf-8"), text)

        self.assertIn("remain in /var/lib/ringfence", run(*shell, "dpkg", "--purge", "ringfence"))
        self.assertFalse(file.parent.exists() or unit.exists())
        self.assertEqual(run(*shell, "stat", "-c%U", "/var/lib/ringfence/log"), "ringfence\n")
