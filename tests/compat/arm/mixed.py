"""One cluster has members of both architectures, and each restores the other's backup.

The arguments are the directories of the native programs and of those for Arm.
"""

from __future__ import annotations

import json
import os
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from testbed import Failed, output, same, until
from testbed.members import Members

NATIVE, ARM = (Path(word) for word in sys.argv[1:3])
# The programs of each member. Whichever member leads, it has a follower of the other kind.
PROGRAMS = [NATIVE, ARM, ARM]
# Enough for a snapshot.
WRITES = 120
# The emulator doesn't name the users of callers on loopback.
TRUSTED = "--trusted-network=all"


class Mixed(Members):
    def command(self, member: int) -> list[str]:
        # A restore needs another name than its backup has.
        _, *flags = (word.replace("=suite", "=mixed") for word in super().command(member))
        return [str(PROGRAMS[member] / "ringfenced"), *flags, TRUSTED]

    def at(self, member: int, *words: str | Path) -> str:
        """Calls one member, with the command line of its architecture."""
        options = ("--json", "--timeout=60s", f"--endpoints=127.0.0.1:{self.ports[member]}")
        return output(PROGRAMS[member] / "ringfence", *options, *words, env=self.environment)

    def write(self, prefix: str) -> None:
        for number in range(WRITES):
            self.api("PUT", f"kv/{prefix}/{number}")
        self.take(prefix)
        for member in self.processes:
            # Bytes above 127 would show a difference in the sign of C's `char`.
            self.at(member, "kv", "put", f"{prefix}/é{member}", "ÿ€" * 5000)

    def await_one_hash(self) -> None:
        def hashes() -> list[str]:
            members = self.api("GET", "cluster")["members"]
            applied = {one["applied_index"] for one in members}
            return [one["state_hash"] for one in members] if len(applied) == 1 else []

        found = until("all members have applied the same entries", hashes)
        same("the state hashes", found, [found[0]] * len(PROGRAMS))
        print(f"all members have the state hash {found[0]}", flush=True)


def contents(members: Members) -> object:
    keys = [json.loads(line) for line in members.cli("kv", "list", "").splitlines()]
    return [(one["key"], one["value"]) for one in keys]


def rebuild(cluster: Mixed, member: int, leader: int) -> None:
    """The member loses its disk, and gets a snapshot of the leader."""
    if cluster.leader() != leader:
        cluster.cli("cluster", "transfer-leader", str(leader + 1))
    cluster.write(f"led-by-{leader}")
    cluster.stop(member)
    cluster.data(member).rename(cluster.disks / f"lost{member}")
    cluster.start(member)
    cluster.await_one_hash()


def restore(backup: Path, programs: Path, cleanups: ExitStack) -> Members:
    directory = backup.with_suffix("")
    directory.mkdir()
    restored = Members(directory, 1, cleanups, str(programs / "ringfenced"))
    restored.flags.append(TRUSTED)
    program, *flags = (word for word in restored.command(0) if word != "--stop-with-stdin")
    output(program, "restore", backup, "--lock-wait=0", *flags, env=restored.environment)
    restored.start()
    return restored


def main(directory: Path, cleanups: ExitStack) -> None:
    os.environ["RINGFENCE_CLI"] = str(NATIVE / "ringfence")
    cluster = Mixed(directory, len(PROGRAMS), cleanups, "ringfenced")
    cluster.flags += ["--snapshot-entries=100", "--keep-entries=0"]
    cluster.start()
    rebuild(cluster, member=1, leader=0)
    rebuild(cluster, member=0, leader=2)

    wanted = contents(cluster)
    for member, programs in ((0, ARM), (2, NATIVE)):
        backup = directory / f"of-member{member}.backup"
        cluster.at(member, "backup", backup)
        same(f"the keys of {backup.name}", contents(restore(backup, programs, cleanups)), wanted)
        print(f"{programs} has restored {backup.name}", flush=True)


if __name__ == "__main__":
    with ExitStack() as stack:
        place = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ringfence-arm-")))
        try:
            main(place, stack)
        except Failed as error:
            for log in sorted(place.rglob("*.log")):
                print(f"{log}:\n{log.read_text(encoding='utf-8')[-3000:]}")
            sys.exit(str(error))
