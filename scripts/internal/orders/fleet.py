"""The demo's processes: starts them, kills them, and starts them again."""

from __future__ import annotations

import http.client
import json
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

from service import SERVICES
from testbed import Cluster, Failed, free_port, plain_environment

HERE = Path(__file__).resolve().parent
# The other workers take over this long after a worker has died.
TTL_S = 4
# Longer than the TTL, so that the survivors take over before the killed process is back.
RESTART_S = 7
MEMBERS = ["member-1", "member-2", "member-3"]
WORKERS = ["worker-1", "worker-2", "worker-3"]


class Fleet:
    def __init__(self, binaries: Path, directory: Path, delay_s: float) -> None:
        self.binaries, self.directory, self.delay_s = binaries, directory, delay_s
        self.cluster = Cluster(binaries, directory / "cluster")
        self.cluster.environment = self.environment = plain_environment()
        self.cluster.survives_interrupts = True
        self.addresses: dict[str, str] = {}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.down: set[str] = set()
        self.restarts: list[threading.Thread] = []
        self.stopping = threading.Event()
        self.lock = threading.Lock()

    def start(self) -> None:
        self.cluster.start()
        for node in self.cluster.nodes():
            self.addresses[f"member-{node['node']}"] = node["client_address"]
        for name in [*SERVICES, *WORKERS]:
            self.spawn(name)

    def spawn(self, name: str) -> None:
        ttl = f"--ttl={TTL_S}s"
        if name in WORKERS:
            words = ["saga", "work", str(HERE / "order.toml"), ttl]
        else:
            port = str(free_port())
            words = ["service", "run", f"shop/{name}", f"--address=127.0.0.1:{port}", ttl, "--", sys.executable]
            words += [str(HERE / "service.py"), name, port, str(self.directory), str(self.delay_s)]
        with (self.directory / f"{name}.log").open("ab") as log:
            # In a session of its own, it survives Ctrl-C and can finish the open orders.
            self.processes[name] = subprocess.Popen(
                [str(self.binaries / "ringfence"), *words],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=self.environment,
                start_new_session=True,
            )

    def kill(self, name: str) -> bool:
        """Sends SIGKILL and schedules a restart. Returns False if the process is down already."""
        with self.lock:
            if name in self.down or self.stopping.is_set():
                return False
            self.down.add(name)
            if name in MEMBERS:
                self.cluster.control("kill", name.removeprefix("member-"))
            else:
                self.processes[name].kill()
                self.processes[name].wait()
            self.restarts.append(threading.Thread(target=self.restart, args=[name]))
            self.restarts[-1].start()
            return True

    def restart(self, name: str) -> None:
        if self.stopping.wait(RESTART_S):
            return
        if name in MEMBERS:
            self.cluster.control("restart", name.removeprefix("member-"))
        else:
            self.spawn(name)
        with self.lock:
            self.down.discard(name)

    def check(self) -> None:
        """Fails if a process has ended that the demo did not kill."""
        with self.lock:
            for name, process in self.processes.items():
                if name not in self.down and process.poll() is not None:
                    log = (self.directory / f"{name}.log").read_text(errors="replace")
                    raise Failed(f"{name} ended with exit code {process.returncode}: {log[-500:]}")

    def worker_of(self, session_owner: str) -> str | None:
        """Finds a worker by the description of its session, which has its process id."""
        return next((name for name in WORKERS if f"[{self.processes[name].pid}]" in session_owner), None)

    def request(self, path: str, create: object = None) -> Any:
        """Reads a path or creates a key, at any member. Returns None if no member could answer."""
        for name, address in self.addresses.items():
            if name in self.down:
                continue
            connection = http.client.HTTPConnection(address, timeout=5)
            try:
                if create is None:
                    connection.request("GET", path)
                else:
                    connection.request("PUT", path, json.dumps(create), {"If-None-Match": "*"})
                answer = connection.getresponse()
                # 412: an earlier attempt has created the key.
                if answer.status in (200, 201, 412):
                    return json.load(answer)
            except (OSError, http.client.HTTPException):
                continue
            finally:
                connection.close()
        return None

    def stop(self) -> None:
        with self.lock:
            self.stopping.set()
        for restart in self.restarts:
            restart.join()
        for process in self.processes.values():
            process.terminate()
        for process in self.processes.values():
            try:
                process.wait(10)
            except subprocess.TimeoutExpired:
                process.kill()
        self.cluster.control("down")
