"""A cluster whose first member gets damaged, and the checks that follow each kind of damage."""

from __future__ import annotations

import json
import shutil
import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import cached_property, partial
from pathlib import Path
from threading import Event, Thread
from typing import Any

from cases import FREQUENT_SNAPSHOTS
from layouts import NEARLY_FULL, RESERVE_BYTES, Layout
from testbed import PATIENCE_S, Failed, output, same, until
from testbed.members import Members
from trial import Trial, encoded
from volume import Volume

VICTIM = 0
FOUND_AT_THE_START = "has started on damaged files"


class DamageTrial(Trial):
    """Only the victim has its data on the volume. `put` writes through the last member."""

    def __init__(self, home: Path, cleanups: ExitStack, count: int, layout: str) -> None:
        super().__init__(home, Volume(home, "ext4", "outage", cleanups), cleanups, count, struck=1)
        # The members must stop before their folders are unmounted.
        self.layout = Layout(layout, self.data(VICTIM), self.volume, cleanups)
        cleanups.callback(self.stop)
        self.cleanups = cleanups
        self.flags += FREQUENT_SNAPSHOTS
        # Releases up to 0.7.0 don't check their files, and serve as a control.
        self.checks_files = "--scrub-interval-ms" in output(self.program, "--help")
        if self.checks_files:
            self.own_flags[VICTIM] = ["--scrub-interval-ms=200"]
        self.evidence = self.data(VICTIM) / ".damaged"
        self.trace = home / "trace"
        self.allows_write_errors = False
        self.token = 0
        self.logged = 0
        # Where the current case has harmed files.
        self.harmed: list[str] = []
        self.longest_recovery_s = 0.0

    def command(self, member: int) -> list[str]:
        command = super().command(member)
        if member != VICTIM or self.layout.name != NEARLY_FULL:
            return command
        flag = "--disk-reserve-bytes="
        return [f"{flag}{RESERVE_BYTES}" if word.startswith(flag) else word for word in command]

    @cached_property
    def other_clusters_data(self) -> Path:
        """The directory of a stopped member, whose cluster has the same name as this one."""
        home = self.directory / "other"
        home.mkdir()
        other = Members(home, 1, self.cleanups)
        other.flags += FREQUENT_SNAPSHOTS
        other.start()

        def has_snapshot() -> bool:
            other.api("POST", "sessions?ttl=1h")
            return any(other.data(0).glob("snapshots/*.snapshot"))

        until("the other cluster has a snapshot", has_snapshot, pause_s=0)
        other.stop(how=signal.SIGTERM)
        return other.data(0)

    def fill(self) -> None:
        """Writes until the log is purged, so that the victim needs each kind of file."""
        self.start()
        self.session = self.api("POST", "sessions?ttl=1h")["session"]

        def is_purged() -> bool:
            self.put(20, 200)
            return bool(self.status()["purged_index"])

        until("the log is purged", is_purged, pause_s=0)

    def begin_case(self) -> None:
        # A member repairs itself only once a day, unless the operator deletes the evidence.
        if self.evidence.exists():
            shutil.rmtree(self.evidence)
        self.layout.use_up_space()
        self.logged = len(self.log(VICTIM))
        self.harmed = []
        self.put(15, 400)
        self.expect_higher_token()
        self.put(1, 400)
        self.until_caught_up(VICTIM)

    def messages(self) -> str:
        """Returns the victim's log since the case began."""
        return self.log(VICTIM)[self.logged :]

    def status(self, member: int = VICTIM) -> Any:
        def ask() -> Any:
            code, body = self.request(member, "GET", "/v1/cluster")
            found = json.loads(body)["members"][member] if code == 200 else {}
            return found if found.get("reachable") else None

        return until("the member's status", ask)

    def try_start(self) -> bool:
        """Starts the victim. Returns whether it has caught up; if not, it has exited."""
        began = time.monotonic()
        self.launch(VICTIM)

        def has_caught_up() -> bool:
            return self.serves(VICTIM) and self.request(VICTIM, "GET", "/v1/locks/any")[0] == 200

        until("the member serves or exits", lambda: self.has_exited(VICTIM) or has_caught_up())
        if self.has_exited(VICTIM):
            return False
        self.longest_recovery_s = max(self.longest_recovery_s, time.monotonic() - began)
        return True

    def expect_start(self, when: str) -> None:
        if not self.try_start():
            raise Failed(f"the member exits {when}: {self.messages().splitlines()[-1]}")

    def until_files_are_checked(self) -> None:
        """Waits until the running member has looked at the harm, and has done any repair."""
        if not self.checks_files:
            return

        def has_checked_since(wall_ms: float) -> bool:
            if self.has_exited(VICTIM):
                raise Failed(f"the running member exits: {self.messages().splitlines()[-1]}")
            try:
                status = json.loads(self.cli("cluster", "status"))["members"][VICTIM]
            except Failed:
                return False
            # The alarm would show a repair in progress too, but only after a delay.
            is_repaired = status.get("damage_findings") == status.get("damage_repairs")
            return is_repaired and (status.get("files_checked_wall_ms") or 0) > wall_ms

        until("a check of the files", partial(has_checked_since, time.time() * 1000))
        # The time of a check shows before its finding does, so the status alone proves nothing.
        until("a copy of the running member's files is sound", self.has_sound_files)
        until("another check of the files", partial(has_checked_since, time.time() * 1000))

    def has_sound_files(self) -> bool:
        """Checks a copy, because `check` refuses a directory that is in use."""
        copy = self.disks / "copy"
        shutil.rmtree(copy, ignore_errors=True)
        try:
            shutil.copytree(self.data(VICTIM), copy, ignore=shutil.ignore_patterns(".damaged"))
        except OSError:
            # The member has replaced a file meanwhile.
            return False
        return self.run(self.program, "check", copy) == 0

    def alarms(self) -> list[str]:
        return [alarm["kind"] for alarm in self.status()["alarms"]]

    def expect_sound_files(self, when: str) -> None:
        try:
            output(self.program, "check", self.data(VICTIM))
        except Failed as error:
            raise Failed(f"the files aren't sound {when}: {error}") from None

    def expect_higher_token(self) -> None:
        token = self.api("POST", f"locks/fence/acquire?session={self.session}")["token"]
        if token <= self.token:
            raise Failed(f"token {token} follows token {self.token}")
        self.token = token
        self.release("fence")

    def expect_whole(self) -> None:
        """Reads the victim's own state, which no other member can answer for."""
        self.until_caught_up(VICTIM)
        keys = {"key": encoded(b"key/"), "range_end": encoded(b"key0"), "serializable": True}
        answer = until("a stale read", partial(self.call, VICTIM, "kv/range", 60, **keys))
        found = {entry["key"]: entry["value"] for entry in answer.get("kvs", [])}
        lost = [key for key, value in self.acknowledged.items() if found.get(key) != value]
        same("the number of acknowledged writes that the member lacks", len(lost), 0)
        self.expect_higher_token()
        until("all members serve", lambda: all(map(self.serves, self.all)))
        same("the member is a voter", self.status()["voter"], True)

    @contextmanager
    def writer(self) -> Iterator[None]:
        """Keeps writing through a healthy member, and expects no error."""
        if len(self.all) == 1:
            yield
            return
        # The victim may have been the leader.
        self.put(1, 100)
        term = self.status(self.all[-1])["term"]
        done = Event()
        results: list[bool] = []

        def write() -> None:
            while not done.wait(0.1):
                results.append(self.try_put(100, timeout_s=PATIENCE_S))

        thread = Thread(target=write, daemon=True)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
        # A stalled machine can cause an election, and an election can fail a write.
        if not self.allows_write_errors and self.status(self.all[-1])["term"] == term:
            same("the writer's errors", results.count(False), 0)
        elif not all(results):
            print(f"{results.count(False)} of the writer's puts failed")
