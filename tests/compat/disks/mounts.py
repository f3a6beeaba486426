"""Mounts, unmounts and restarts three members in random orders.

No token may go back, and no acknowledged write may be lost. Once all volumes are mounted again,
all members must serve without a person. A seed draws each member's layout and the steps, and has
one of these kinds:

  listed   /etc/fstab lists all volumes
  marked   it lists none, but each volume first goes from under its running member
  late     it lists none, and one member's volumes come and go at any time
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from random import Random

from testbed import Failed, output, same, until
from testbed.members import Members

KINDS = ("listed", "marked", "late")
# The mount points below a member's home. With `link`, `log` links into that volume.
LAYOUTS = {
    "directory": ["data"],
    "above": ["."],
    "log": ["data/log"],
    "snapshots": ["data/snapshots"],
    "link": ["second"],
    "both": ["data/log", "data/snapshots"],
    "nested": ["data", "data/log"],
}
MARKER = ".ringfence-unmounted"
WAITS = "waiting for its data"


class Machines(Members):
    """Members whose volumes are bind mounts, and a client that checks what it is told."""

    def __init__(self, home: Path, cleanups: ExitStack, layouts: list[str]) -> None:
        super().__init__(home, len(layouts), cleanups)
        self.flags = ["--snapshot-entries=100", "--keep-entries=0", "--heartbeat-ms=100"]
        self.flags += ["--election-timeout-ms-min=400", "--election-timeout-ms-max=700"]
        self.points = [[self.home(it) / name for name in LAYOUTS[layouts[it]]] for it in self.all]
        self.mounted: list[Path] = []
        self.acknowledged: list[str] = []
        self.attempts = self.token = 0
        self.fstab = home / "fstab"
        self.fstab.touch()
        output("mount", "--bind", self.fstab, "/etc/fstab")
        cleanups.callback(output, "umount", "/etc/fstab")
        cleanups.callback(self.end)
        for member in self.all:
            self.mount_all(member)
            if layouts[member] == "link":
                self.data(member).mkdir()
                (self.home(member) / "second/log").mkdir()
                (self.data(member) / "log").symlink_to("../second/log")

    def home(self, member: int) -> Path:
        # fstab must escape the blank.
        return self.disks / f"machine {member}"

    def data(self, member: int) -> Path:
        return self.home(member) / "data"

    def end(self) -> None:
        self.stop()
        while self.mounted:
            self.unmount(self.mounted[0])

    def list_volumes(self) -> None:
        """Names them through a link, as `mount` allows."""
        link = self.directory / "link"
        link.symlink_to(self.disks)
        points = [link / point.relative_to(self.disks) for own in self.points for point in own]
        escaped = [str(point).replace(" ", r"\040") for point in points]
        self.fstab.write_text("".join(f"LABEL=data\t{it}/ ext4 nofail 0 2\n" for it in escaped))

    def mount_all(self, member: int) -> None:
        for point in self.points[member]:
            self.mount(point)

    def mount(self, point: Path) -> None:
        if point in self.mounted:
            return
        volume = self.disks / "volumes" / str(point).replace("/", "-")
        volume.mkdir(parents=True, exist_ok=True)
        point.mkdir(parents=True, exist_ok=True)
        # A volume would hide those below it, and nobody could unmount them.
        for below in [it for it in self.mounted if point in it.parents]:
            self.unmount(below)
        output("mount", "--bind", volume, point)
        self.mounted.append(point)

    def unmount(self, point: Path) -> None:
        if point in self.mounted:
            output("umount", "--lazy", point)
            self.mounted = [it for it in self.mounted if point not in (it, *it.parents)]

    def restart(self, member: int, how: int = signal.SIGKILL) -> None:
        self.stop(member, how=how)
        self.launch(member)

    def supervise(self) -> None:
        for member in self.all:
            if self.processes[member].poll() is not None:
                self.restart(member)

    def log(self, member: int) -> str:
        return (self.directory / f"member{member}.log").read_text()

    def try_work(self, member: int, timeout_s: float = 0.5) -> bool:
        """Writes a key and takes a lock. Returns whether both have worked."""
        self.supervise()
        self.attempts += 1
        name = f"work-{self.attempts}"
        if self.request(member, "PUT", f"/v1/kv/{name}", timeout_s)[0] != 200:
            return False
        self.acknowledged.append(name)
        status, body = self.request(member, "POST", "/v1/sessions?ttl=1h", timeout_s)
        if status >= 300:
            return False
        path = f"/v1/locks/{name}/acquire?session={json.loads(body)['session']}"
        status, body = self.request(member, "POST", path, timeout_s)
        if status != 200:
            return False
        token = json.loads(body)["token"]
        if token <= self.token:
            raise Failed(f"token {token} follows token {self.token}")
        self.token = token
        return True

    def fill(self, entries: int) -> None:
        """Brings the next snapshot nearer, after which a member needs both of its folders."""
        for _ in range(entries):
            if self.request(self.all[-1], "PUT", "/v1/kv/filler", 2)[0] != 200:
                return

    def until_all_work(self) -> None:
        for member in self.all:
            until(f"member {member} works", partial(self.try_work, member, 10), pause_s=0.3)

    def expect_all_writes(self) -> None:
        def read(member: int, name: str) -> int | None:
            self.supervise()
            status = self.request(member, "GET", f"/v1/kv/{name}", 10)[0]
            return status if status in (200, 404) else None

        for member in self.all:
            lost = [it for it in self.acknowledged if until(it, partial(read, member, it)) != 200]
            same(f"the writes that member {member} has lost", lost, [])

    def expect_bare_mount_points(self) -> None:
        self.end()
        homes = [self.home(member) for member in self.all]
        files = [it for home in homes for name in ("db", "*.snapshot") for it in home.rglob(name)]
        points = [point for own in self.points for point in own]
        hidden = [it for it in files if any(point in it.parents for point in points)]
        same("the data beneath the volumes", hidden, [])


@contextmanager
def machines(layouts: list[str]) -> Iterator[Machines]:
    with tempfile.TemporaryDirectory() as directory, ExitStack() as cleanups:
        made = Machines(Path(directory), cleanups, layouts)
        try:
            yield made
        except Failed:
            for log in sorted(made.directory.glob("*.log")):
                print(log.name, *log.read_text().splitlines()[-8:], sep="\n")
            raise


def leave_markers(cluster: Machines) -> None:
    """Takes all volumes away at once, and restarts the members without them."""
    for own in cluster.points:
        # The outer volume would take the inner one's mount point with it.
        for point in reversed(own):
            cluster.unmount(point)
            until(f"{point} has its marker", (point / MARKER).exists, patience_s=60)
    for member in cluster.all:
        cluster.restart(member)


def take_step(cluster: Machines, movable: list[int], random: Random) -> str:
    action = random.choice(("mount", "mount", "unmount", "reboot", "kill", "terminate"))
    able = list(cluster.all) if action in ("kill", "terminate") else movable
    members = random.sample(able, random.randint(1, len(able)))
    for member in members:
        point = random.choice(cluster.points[member])
        if action == "mount":
            cluster.mount(point)
        elif action == "unmount":
            cluster.unmount(point)
        elif action == "reboot":
            cluster.stop(member)
            cluster.unmount(point)
            cluster.launch(member)
        else:
            cluster.restart(member, signal.SIGKILL if action == "kill" else signal.SIGTERM)
    return f"{action} {''.join(map(str, members))}"


def random_order(seed: int, steps: int) -> str:
    random, kind = Random(seed), KINDS[seed % len(KINDS)]
    layouts = random.choices(list(LAYOUTS), k=3)
    # Only members that all lack their directories could found a second cluster.
    if random.random() < 0.5:
        layouts = random.choices(("directory", "above", "nested"), k=3)
    taken: list[str] = []
    with machines(layouts) as cluster:
        if kind == "listed":
            cluster.list_volumes()
        cluster.launch()
        try:
            cluster.until_all_work()
            cluster.fill(220)
            if kind == "marked":
                leave_markers(cluster)
            for _ in range(steps):
                taken.append(take_step(cluster, [0] if kind == "late" else [0, 1, 2], random))
                deadline = time.monotonic() + random.choice((0, 0.3, 1, 2.5))
                while time.monotonic() < deadline:
                    if cluster.try_work(cluster.attempts % 3):
                        cluster.fill(15)
                    time.sleep(0.1)
            for member in cluster.all:
                cluster.mount_all(member)
            # A member needs a moment to notice a new volume, and may serve until then.
            time.sleep(1)
            cluster.until_all_work()
            cluster.expect_all_writes()
            if kind != "late":
                cluster.expect_bare_mount_points()
        except Failed as error:
            raise Failed(f"{kind} {' '.join(layouts)}: {', '.join(taken)}: {error}") from None
        return f"{kind} {' '.join(layouts)}: {len(cluster.acknowledged)} writes"


def confined_service() -> str:
    """systemd binds a writable folder to itself, which is no volume. An old line stops nobody."""
    with machines(["directory"]) as cluster:
        data = cluster.data(0)
        cluster.unmount(data)
        cluster.list_volumes()
        output("mount", "--bind", data, data)
        cluster.mounted.append(data)
        cluster.launch()
        until("the member waits or serves", lambda: WAITS in cluster.log(0) or cluster.serves(0))
        same("the files in the bare folder", os.listdir(data), [])
        line = cluster.fstab.read_text()
        cluster.fstab.write_text("")
        cluster.until_all_work()
        cluster.fstab.write_text(line)
        cluster.restart(0)
        cluster.expect_all_writes()
    return "waited, and later ran on its data beside an outdated line"


def restore() -> str:
    with machines(["nested"]) as cluster:
        data, backup = cluster.data(0), cluster.directory / "backup"
        cluster.launch()
        cluster.until_all_work()
        cluster.cli("backup", backup)
        cluster.end()
        (cluster.disks / "volumes").rename(cluster.disks / "lost")
        cluster.list_volumes()
        words = [it.replace("=suite", "=restored") for it in cluster.command(0)]
        words.remove("--stop-with-stdin")
        command = [cluster.program, "restore", str(backup), "--lock-wait=0", *words[1:]]
        for point in cluster.points[0]:
            said = subprocess.run(command, capture_output=True, text=True, check=False).stderr
            same("the restore names the missing volume", f"{point} isn't mounted" in said, True)
            same("the files after a refusal", os.listdir(data), [])
            cluster.mount(point)
        output(*command)
        output(cluster.program, "check", data)
    return "refused without each volume, and done with both"


def main() -> None:
    parser = argparse.ArgumentParser(
        "run mounts", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, default=30, help="how many; default 30")
    parser.add_argument("--steps", type=int, default=20, help="for each seed; default 20")
    options = parser.parse_args()
    if "OWN_NAMESPACES" not in os.environ:
        sys.exit("This test covers /etc/fstab, so start it with `run mounts`.")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    output("ip", "link", "set", "lo", "up")
    trials: dict[str, Callable[[], str]] = {"confined": confined_service, "restore": restore}
    for seed in range(options.seed, options.seed + options.seeds):
        trials[f"--seed={seed}"] = partial(random_order, seed, options.steps)
    failed = 0
    for name, trial in trials.items():
        try:
            print(f"{name}: {trial()}")
        except Failed as error:
            print(f"{name}: FAILED: {error}")
            failed += 1
    print(f"{len(trials) - failed} passed, {failed} failed")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
