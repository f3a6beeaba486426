"""One example on a cluster of its own, and a rival who waits for its lock."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from drivers import Stage
from example import Example
from network import Network
from programs import Program
from shop import Shop
from testbed import Failed, reserve_port, until

# Programs that start keep the processors busy, which would starve the leases of other cases.
STARTING = threading.Semaphore(2)


class Late(Failed):
    """A busy machine can cause this failure, so the case may be repeated."""


class Trial:
    """The example reaches its member only through `network`. The rival reaches it directly."""

    def __init__(self, stage: Stage, example: Example, program: Program) -> None:
        self.stage = stage
        self.home = stage.directory
        self.example = example
        self.program = program
        self.members = stage.cluster()
        self.network = Network(self.members.ports)
        stage.cleanups.callback(self.network.close)
        self.members.advertised = self.network.addresses
        self.shop: Shop | None = None
        self.request: subprocess.Popen[bytes] | None = None
        self.lock = ""
        self.rival_token = 0
        for file in program.place.iterdir():
            (self.home / file.name).symlink_to(file)
        (self.home / "record").touch()
        (self.home / "prices.csv").write_text("prices")
        (self.home / "queue").mkdir()  # For Celery's broker.
        (self.home / "path").mkdir()
        (self.home / "path/ringfence").symlink_to(Path(os.environ["RINGFENCE_CLI"]).resolve())

    def begin(self, arguments: str = "") -> None:
        with STARTING:
            self.members.start()
            if self.example.database:
                self.shop = Shop(self.example.database, self.stage)
            self.variables = self.environment()
            self.owner = self.start("owner", f"exec {self.program.command} {arguments}")
            if self.example.request:
                self.request = self.start("request", self.example.request)
            until("the job begins", lambda: self.record() or self.owner.poll() is not None)
        if not self.record():
            raise Late(f"it ended before its job began:\n{self.log('owner')[-2000:]}")

    def environment(self) -> dict[str, str]:
        port = reserve_port(self.stage.cleanups)
        variables = self.members.environment | self.program.variables
        path = [self.home / "path", self.program.variables.get("PATH"), os.environ["PATH"]]
        if self.shop:
            variables |= self.shop.variables(self.example.language)
            path.append(self.shop.programs())
        # The modules of the tests must not hide those of an example.
        variables.pop("PYTHONPATH", None)
        return variables | {
            "PATH": ":".join(str(one) for one in path if one),
            "RINGFENCE_ENDPOINTS": self.network.addresses[0],
            "LISTEN": f"127.0.0.1:{port}",
            "SERVER_ADDRESS": "127.0.0.1",
            "SERVER_PORT": str(port),
        }

    def start(self, name: str, command: str) -> subprocess.Popen[bytes]:
        with (self.home / f"{name}.log").open("w") as log:
            process = subprocess.Popen(
                ["bash", "-c", command],
                cwd=self.home,
                env=self.variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self.stage.cleanups.callback(self.end, process)
        return process

    def end(self, process: subprocess.Popen[bytes]) -> None:
        # This ends a job in another process group.
        self.resume()
        if process.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        process.wait()

    def log(self, name: str) -> str:
        return (self.home / f"{name}.log").read_text(errors="replace")

    def record(self) -> list[str]:
        return (self.home / "record").read_text().splitlines()

    def resume(self) -> None:
        """Lets the job end, so that the example goes on to its write."""
        (self.home / "resume").touch()

    def queue_rival(self) -> None:
        locks = self.members.api("GET", "locks")["locks"]
        held = [one["name"] for one in locks if one["owner"]["mode"] == "exclusive"]
        if not held:
            raise Late(f"it lost its lock before the fault:\n{self.log('owner')[-2000:]}")
        self.lock = self.example.lock or held[0]
        session = self.members.api("POST", "sessions?ttl=1h")["session"]
        is_over = threading.Event()
        self.stage.cleanups.callback(is_over.set)
        threading.Thread(target=self.be_rival, args=[session, is_over], daemon=True).start()
        until("the rival waits", lambda: self.rival_token or len(self.members.queue(self.lock)) > 1)
        if self.rival_token:
            raise Late(f"it lost its lock before the fault:\n{self.log('owner')[-2000:]}")

    def be_rival(self, session: str, is_over: threading.Event) -> None:
        path = f"/v1/locks/{self.lock}/acquire?session={session}"
        while not is_over.is_set():
            status, body = self.members.request(0, "POST", path)
            if status == 200:
                with (self.home / "record").open("a") as record:
                    record.write("rival\n")
                self.rival_token = json.loads(body)["token"]
                return
            time.sleep(0.05)

    def rival_holds_within(self, seconds: float) -> bool:
        with suppress(Failed):
            until("the rival holds the lock", lambda: self.rival_token, patience_s=seconds)
        return bool(self.rival_token)

    def keys(self) -> list[Any]:
        return list(self.members.api("GET", "kv?prefix=")["keys"])

    def claims(self) -> set[str]:
        return {key["key"] for key in self.keys() if key["claim"]}

    def watch_writes(self) -> Callable[[], list[str]]:
        """Returns a function that lists the writes from now on."""
        revision = self.members.api("GET", "locks")["revision"]
        rows = self.shop.writes() if self.shop else 0

        def writes() -> list[str]:
            new = [key for key in self.keys() if key["mod_revision"] > revision]
            names = [key["key"] for key in new if not key["claim"]]
            in_shop = ["the database"] if self.shop and self.shop.writes() != rows else []
            return [name for name in names if name.startswith(self.example.keys)] + in_shop

        return writes

    def has_noticed(self, earlier_claims: set[str]) -> bool:
        """True once the example has exited, campaigns again, or has reported its loss."""
        if self.owner.poll() is not None or self.claims() - earlier_claims:
            return True
        if self.example.notice:
            return self.example.notice in self.log("owner")
        return self.request is not None and self.request.poll() is not None

    def require_no_late_step(self) -> None:
        record = self.record()
        if "rival" in record and (late := record[record.index("rival") :].count("step")):
            raise Late(f"{late} steps followed the rival's grant")
