"""Members on a failing volume, and a client that remembers its acknowledged writes."""

from __future__ import annotations

import base64
import http.client
import json
import os
import signal
import subprocess
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from testbed import Failed, same, until
from testbed.members import Members
from volume import Volume

CANNOT_START = 3
CANNOT_GO_ON = 4


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


class Trial(Members):
    """The first `struck` members keep their data on the volume."""

    def __init__(
        self, home: Path, volume: Volume, cleanups: ExitStack, count: int, struck: int
    ) -> None:
        super().__init__(home, count, cleanups)
        self.volume = volume
        self.struck = range(struck)
        self.acknowledged: dict[str, str] = {}
        self.attempts = 0

    def data(self, member: int) -> Path:
        return (self.volume.path if member in self.struck else self.disks) / f"data{member}"

    def call(self, member: int, path: str, timeout_s: float, **request: object) -> Any:
        """Calls etcd's JSON API. Returns None unless the call succeeds."""
        connection = http.client.HTTPConnection("127.0.0.1", self.ports[member], timeout=timeout_s)
        try:
            connection.request("POST", f"/v3/{path}", json.dumps(request))
            answer = connection.getresponse()
            return json.load(answer) if answer.status == 200 else None
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def try_put(self, size_bytes: int, timeout_s: float = 10) -> bool:
        self.attempts += 1
        key = encoded(f"key/{self.attempts}".encode())
        value = encoded(os.urandom(size_bytes))
        if self.call(self.all[-1], "kv/put", timeout_s, key=key, value=value):
            self.acknowledged[key] = value
        return key in self.acknowledged

    def put(self, count: int, size_bytes: int) -> None:
        for _ in range(count):
            until("a write is acknowledged", lambda: self.try_put(size_bytes))

    def log(self, member: int) -> str:
        return (self.directory / f"member{member}.log").read_text()

    def has_exited(self, member: int) -> bool:
        return self.processes[member].poll() is not None

    def write_until_one_stops(self) -> None:
        def has_stopped() -> bool:
            self.try_put(64_000)
            return any(map(self.has_exited, self.struck))

        until("a member stops", has_stopped, pause_s=0)
        codes = {self.processes[member].poll() for member in self.struck}
        same("the exit code", codes - {None}, {CANNOT_GO_ON})

    def restart(self) -> bool:
        """Restarts the struck members as a supervisor would. Returns whether all serve."""
        for member in self.processes.keys() & self.struck:
            self.stop(member)
        logged = {member: len(self.log(member)) for member in self.struck}
        self.launch(*self.struck)

        def has_failed() -> bool:
            # A member that takes its disk for full waits instead of exiting.
            return any("ringfenced: can't" in self.log(it)[at:] for it, at in logged.items())

        until("the members serve or fail", lambda: has_failed() or all(map(self.serves, self.all)))
        return not has_failed()

    def expect_refusal(self, remedy: str) -> None:
        member = until("a member exits", lambda: list(filter(self.has_exited, self.struck)))[0]
        same("the exit code", self.processes[member].poll(), CANNOT_START)
        if remedy not in (last := self.log(member).splitlines()[-1]):
            raise Failed(f"the refusal doesn't say `{remedy}`: {last}")

    def expect_all_writes(self) -> None:
        everything = {"key": encoded(b"key/"), "range_end": encoded(b"key0")}
        for member in self.all:
            answer = until("a read", partial(self.call, member, "kv/range", 60, **everything))
            found = {entry["key"]: entry["value"] for entry in answer.get("kvs", [])}
            lost = [key for key, value in self.acknowledged.items() if found.get(key) != value]
            same(f"the writes that member {member + 1} has lost", lost, [])

    def recover(self) -> str:
        """Repairs the disk, restarts, writes more, and remounts. Says what the restart did."""
        self.volume.repair()
        if self.restart():
            self.put(20, 10_000)
            outcome = "served at once"
        elif self.volume.has_given_up():
            self.expect_refusal("kernel's log")
            outcome = "served after the remount, because the file system gave up"
        else:
            raise Failed("a member refuses to start on a working disk")
        self.stop(*self.struck, how=signal.SIGTERM)
        self.volume.remount()
        for member in self.struck:
            same("the check", self.run(self.program, "check", self.data(member)), 0)
        if not self.restart():
            raise Failed("a member refuses to start after the remount")
        self.expect_all_writes()
        return f"{outcome}, with {len(self.acknowledged)} writes"

    def run(self, *command: str | Path, **options: Any) -> int:
        """Runs a program with its messages in a log, and returns its exit code."""
        with (self.directory / "programs.log").open("ab") as log:
            options.setdefault("stdout", log)
            environment = self.environment | self.operator
            return subprocess.call(command, env=environment, stderr=log, timeout=300, **options)
