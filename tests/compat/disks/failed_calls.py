"""Fails each look-up, open and listing of a sound data directory once, with strace.

Neither `check` nor a start may take such an error for lost data, because the operator would then
discard the directory.
"""

from __future__ import annotations

import itertools
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from testbed import Failed, output, until
from testbed.members import Members

CALLS = ("statx", "openat", "getdents64")
# The first round fails every call with EIO. The second rotates through other errors.
ROUNDS = (("EIO",), ("EUCLEAN", "EBADMSG", "ESTALE", "ENOTCONN"))
LOST_DATA = "may have lost writes"


def fill(members: Members) -> None:
    """Writes until the log is purged, so that the directory needs each kind of file."""
    members.flags += ["--snapshot-entries=100", "--keep-entries=0"]
    members.launch(0)
    members.until_caught_up(0)
    snapshots: set[Path] = set()

    def has_replaced_snapshots() -> bool:
        members.api("POST", "sessions?ttl=1h")
        snapshots.update(members.data(0).glob("snapshots/*.snapshot"))
        return len(snapshots) > 2

    until("the member has written three snapshots", has_replaced_snapshots, pause_s=0)
    members.stop(0, how=signal.SIGTERM)


def run(members: Members, command: list[str]) -> tuple[int, str]:
    """Runs a command until it ends or serves. Returns its exit code and its messages."""
    log = members.directory / "command.log"
    # Leaving this block closes the input, which stops a server.
    with (
        log.open("wb") as file,
        subprocess.Popen(
            command, env=members.environment, stdin=subprocess.PIPE, stdout=file, stderr=file
        ) as process,
    ):
        until(
            "the command ends or serves",
            lambda: process.poll() is not None or b"ringfenced is ready" in log.read_bytes(),
            pause_s=0.01,
        )
    return process.returncode, log.read_text()


def fail_each(
    members: Members, sound: Path, command: list[str], call: str, errors: tuple[str, ...]
) -> Iterator[str]:
    """Runs the command once for each such call, on a fresh copy. Yields the command's messages."""
    data = members.data(0)
    trace = members.directory / "trace"
    paths = [data, *(data / path.relative_to(sound) for path in sound.rglob("*"))]
    strace = ["strace", "-f", "--seccomp-bpf", f"--output={trace}", f"--trace={call}"]
    strace += [f"--trace-path={path}" for path in paths]
    for nth, error in enumerate(itertools.cycle(errors), 1):
        shutil.rmtree(data)
        shutil.copytree(sound, data)
        failure = f"--inject={call}:error={error}:when={nth}"
        code, messages = run(members, [*strace, failure, *command])
        if "INJECTED" not in trace.read_text():
            if code or nth == 1:
                raise Failed(f"{call} {nth} never came; exit code {code}: {messages}")
            return
        output(members.program, "check", data)
        yield messages


def main() -> None:
    if not shutil.which("strace"):
        sys.exit("This test needs strace, which `.ci/run install` installs.")
    wrong: list[str] = []
    with tempfile.TemporaryDirectory() as directory, ExitStack() as cleanups:
        members = Members(Path(directory), 1, cleanups)
        fill(members)
        sound = shutil.copytree(members.data(0), Path(directory, "sound"))
        check = [members.program, "check", str(members.data(0))]
        for name, command in (("check", check), ("start", members.command(0))):
            for errors, call in itertools.product(ROUNDS, CALLS):
                messages = list(fail_each(members, sound, command, call, errors))
                lost = [message for message in messages if LOST_DATA in message]
                print(f"{name}: {len(messages)} calls of {call} failed, {len(lost)} as lost data")
                wrong += lost
        (members.data(0) / "log.synced").unlink()
        _, control = run(members, check)
        if LOST_DATA not in control:
            raise Failed(f"a missing file doesn't give `{LOST_DATA}`: {control}")
    sys.exit("\n".join(wrong) or 0)


if __name__ == "__main__":
    main()
