"""The release's folder, and the packages that need no root: the archive, the wheel and npm's."""

from __future__ import annotations

import os
import sys
from pathlib import Path

from support import NOBODY, RELEASE, Case, package, refusal, run


class Folder(Case):
    def test_every_file_has_a_checksum(self) -> None:
        checked = run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=RELEASE)
        names = {line.removesuffix(": OK") for line in checked.splitlines()}
        self.assertEqual(names | {"SHA256SUMS"}, {file.name for file in RELEASE.iterdir()})
        self.assertEqual(len(names), 10)

    def test_the_licences_cover_crates_c_libraries_and_the_page(self) -> None:
        text = package("*-licences-*.txt").read_text(encoding="utf-8")
        for words in ("\nopenraft ", "\nsled ", "Mozilla Public License", "For Zstandard software"):
            self.assertIn(words, text)
        self.assertIn("font, in the operators' page", text)
        self.assertNotIn("\nproptest ", text, "only tests use it")


class Archive(Case):
    def setUp(self) -> None:
        super().setUp()
        run("tar", "-xf", package("*-linux-*.tar.gz"), "-C", self.directory)
        (self.install,) = self.directory.glob("*/install")
        self.prefix = self.directory / "my programs"

    def test_it_gives_a_first_lock_man_pages_and_completions(self) -> None:
        run(self.install, "~/my programs", env={**os.environ, "HOME": str(self.directory)})
        self.first_lock([self.prefix / "bin/ringfenced"], [self.prefix / "bin/ringfence"])
        for file, words in {
            "man/man1/ringfenced.1": r"\-\-data\-dir",
            "man/man1/ringfenced-restore.1": r"\-\-revision\-jump",
            "man/man1/ringfence-lock-run.1": r"\-\-ttl",
            "bash-completion/completions/ringfenced": "--data-dir",
            "zsh/site-functions/_ringfence": "#compdef ringfence",
            "fish/vendor_completions.d/ringfenced.fish": "complete -c ringfenced",
            "doc/ringfence/licences/LICENSE": "Apache License",
            "ringfence/ringfenced.service": f'ExecStart="{self.prefix}/bin/ringfenced" --config',
        }.items():
            self.assertIn(words, (self.prefix / "share" / file).read_text(encoding="utf-8"))

    def test_an_unfit_system_gets_one_message(self) -> None:
        for program, script, cause in (
            ("uname", '[ "$1" = -s ] && echo Linux || echo riscv64', "this is Linux on riscv64"),
            ("getconf", "echo glibc 2.5", "this system has glibc 2.5"),
            ("getconf", "exit 1", "another C library"),
        ):
            with self.subTest(cause):
                fake = self.directory / cause / program
                fake.parent.mkdir()
                fake.write_text(f"#!/bin/sh\n{script}\n", encoding="utf-8")
                fake.chmod(0o755)
                path = f"{fake.parent}:{os.environ['PATH']}"
                message = refusal(self.install, self.prefix, env={"PATH": path})
                self.assertRegex(message, f"^Ringfence wasn't installed: .*{cause}.*\n\\Z")
                self.assertFalse(self.prefix.exists())

    def refused(self, cause: str, *wrapper: str) -> None:
        """The script must name the cause in one line, and add or remove no file."""
        before = set(self.directory.rglob("*"))
        message = refusal(*wrapper, *NOBODY, self.install, self.prefix)
        self.assertRegex(message, f"^Ringfence wasn't installed: .*{cause}.*\n\\Z")
        self.assertEqual(set(self.directory.rglob("*")), before)

    def test_it_follows_links_to_directories_and_replaces_links_to_files(self) -> None:
        (self.prefix / "share").mkdir(parents=True)
        for link, name in (("bin", "programs"), ("share/man", "pages")):
            (self.directory / name).mkdir()
            (self.prefix / link).symlink_to(self.directory / name)
        other = self.directory / "other"
        other.write_text("kept", encoding="utf-8")
        (self.prefix / "bin/ringfence").symlink_to(other)
        (self.prefix / "bin/ringfenced").symlink_to("gone")
        # The second run is an upgrade.
        for _ in range(2):
            run(self.install, self.prefix)
        self.assertEqual(
            set(os.listdir(self.directory / "programs")),
            {"ringfence", "ringfenced", "ringfence-cluster"},
        )
        self.assertIn("ringfenced", run(self.directory / "programs/ringfenced", "--version"))
        self.assertTrue((self.directory / "pages/man1/ringfence.1").is_file())
        self.assertEqual(other.read_text(encoding="utf-8"), "kept")

    def test_it_checks_every_directory_before_it_copies(self) -> None:
        man = self.prefix / "share/man"
        man.mkdir(parents=True)
        run("chown", "65534", self.prefix, man.parent)
        self.refused("share/man isn't writable")
        man.rmdir()
        man.symlink_to("gone")
        self.refused("share/man is a broken link to gone")
        man.unlink()
        man.touch()
        self.refused("share/man isn't a directory")
        man.unlink()
        (man / "man1/ringfence.1").mkdir(parents=True)
        run("chown", "65534", man / "man1")
        self.refused("man1/ringfence.1 is a directory")

    def test_a_full_disk_changes_no_file(self) -> None:
        old = self.prefix / "bin/ringfence"
        old.parent.mkdir(parents=True)
        old.write_text("old", encoding="utf-8")
        (self.prefix / "share").mkdir()
        run("chown", "-R", "65534", self.prefix)
        small = 'mount -t tmpfs -o size=4k tmpfs "$0" && exec "$@"'
        mounted = ("unshare", "--mount", "sh", "-c", small, str(self.prefix / "share"))
        self.refused("No space left on device", *mounted)
        self.assertEqual(old.read_text(encoding="utf-8"), "old")

    def test_an_unwritable_directory_gets_one_message(self) -> None:
        self.refused(f"{self.directory} isn't writable")
        for program in ("ringfenced", "ringfence"):
            message = refusal(
                *NOBODY, self.install.parent / "bin" / program, "man-pages", self.prefix
            )
            self.assertIn(f"man pages to {self.prefix}: Permission denied", message)


class Wheel(Case):
    def test_it_gives_a_first_lock(self) -> None:
        run(sys.executable, "-m", "venv", self.directory / "venv")
        programs = self.directory / "venv/bin"
        run(programs / "pip", "install", "--no-index", package("*.whl"))
        self.first_lock([programs / "ringfenced"], [programs / "ringfence"])
        self.three_members(programs)


class Npm(Case):
    def install(self, *options: str) -> list[str | Path]:
        (self.directory / "package.json").write_text("{}", encoding="utf-8")
        places = [f"--prefix={self.directory}", f"--cache={self.directory / 'cache'}"]
        return ["npm", "install", "--offline", *places, *options, package("ringfence-server-*.tgz")]

    def test_it_gives_a_first_lock_without_install_scripts(self) -> None:
        run(*self.install("--ignore-scripts"))
        programs = self.directory / "node_modules/.bin"
        self.first_lock([programs / "ringfenced"], [programs / "ringfence"])
        self.three_members(programs)
