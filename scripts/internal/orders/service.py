"""One service of the shop: `service.py NAME PORT DIRECTORY DELAY_S`.

It needs no Ringfence library. It stores each idempotency key in the same transaction as the
effect, so a repeated request has no second effect.
"""

from __future__ import annotations

import contextlib
import json
import random
import sqlite3
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

# Each service's action, and the action that undoes it, in the order of the saga's steps.
SERVICES = {
    "stock": ("reserve", "release"),
    "bank": ("charge", "refund"),
    "billing": ("invoice", "cancel"),
    "shipping": ("ship", None),
}
NO_DELIVERY = "Atlantis"

# The journal has no unique index: a second charge would show up there, and fail the demo.
SCHEMA = """
PRAGMA journal_mode = WAL;
PRAGMA synchronous = NORMAL;
CREATE TABLE IF NOT EXISTS steps (key TEXT PRIMARY KEY, undone INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS journal (run TEXT, action TEXT, result TEXT, cents INTEGER, token INTEGER);
"""


def open_database(directory: Path, name: str) -> sqlite3.Connection:
    database = sqlite3.connect(directory / f"{name}.db", timeout=60, check_same_thread=False)
    database.executescript(SCHEMA)
    return database


def hold_file(directory: Path, name: str, run: str) -> Path:
    """While this file exists, the service withholds its answer, so the demo can kill the caller."""
    return directory / f"hold-{name}-{int(run)}"


class Service(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, name: str, port: int, directory: Path, delay_s: float) -> None:
        self.name, self.directory, self.delay_s = name, directory, delay_s
        self.database = open_database(directory, name)
        self.lock = threading.Lock()
        super().__init__(("127.0.0.1", port), Handler)

    def run(self, key: str, order: dict[str, Any]) -> str:
        if self.name == "shipping" and order["city"] == NO_DELIVERY:
            return "refused"
        is_new = self.database.execute("INSERT OR IGNORE INTO steps VALUES (?, 0)", [key]).rowcount
        return "effect" if is_new else "repeat"

    def undo(self, key: str) -> str:
        # If the step never arrived, this row keeps a late request from having an effect.
        if self.database.execute("INSERT OR IGNORE INTO steps VALUES (?, 1)", [key]).rowcount:
            return "nothing to undo"
        changed = self.database.execute("UPDATE steps SET undone = 1 WHERE key = ? AND NOT undone", [key]).rowcount
        return "effect" if changed else "repeat"


class Handler(BaseHTTPRequestHandler):
    server: Service

    def do_POST(self) -> None:
        service, action = self.server, self.path.lstrip("/")
        if action not in SERVICES[service.name]:
            self.send_error(404)
            return
        order = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["input"]
        run = self.headers["Ringfence-Run"]
        time.sleep(service.delay_s * random.uniform(0.5, 1.5))
        with service.lock, service.database:
            if action == SERVICES[service.name][0]:
                result = service.run(self.headers["Idempotency-Key"], order)
            else:
                result = service.undo(self.headers["Ringfence-Undoes"])
            entry = [run, action, result, order["cents"], int(self.headers["Ringfence-Token"])]
            service.database.execute("INSERT INTO journal VALUES (?, ?, ?, ?, ?)", entry)
        while hold_file(service.directory, service.name, run).exists():
            time.sleep(0.05)
        # The caller may be dead by now.
        with contextlib.suppress(ConnectionError):
            answer = f"no delivery to {NO_DELIVERY}" if result == "refused" else json.dumps({"id": f"{action}-{run}"})
            self.send_response(422 if result == "refused" else 200)
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer.encode())


if __name__ == "__main__":
    Service(sys.argv[1], int(sys.argv[2]), Path(sys.argv[3]), float(sys.argv[4])).serve_forever()
