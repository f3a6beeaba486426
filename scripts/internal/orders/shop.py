"""The running shop: places orders, kills processes on request, and observes the results."""

from __future__ import annotations

import json
import queue
import time
from collections.abc import Callable
from typing import Any

from fleet import MEMBERS, WORKERS, Fleet
from orders import Call, Order
from service import SERVICES, hold_file, open_database
from testbed import Failed

SAGA = "shop/order~saga"
# Long, so that a slow machine fails nothing.
PATIENCE_S = 180
# One page of the HTTP API then holds all outcomes.
ORDERS_MAX = 1000
COMMANDS = {"orders", "charge", "leader", "finish", *MEMBERS, *WORKERS, *SERVICES}


class Shop:
    """Runs on one thread. The page's server only reads `snapshot` and fills `commands`."""

    def __init__(self, fleet: Fleet, orders_per_s: float) -> None:
        self.fleet, self.orders_per_s = fleet, orders_per_s
        self.databases = {name: open_database(fleet.directory, name) for name in SERVICES}
        self.rows_read = dict.fromkeys(SERVICES, 0)
        self.orders: dict[str, Order] = {}
        self.unsent: list[Order] = []
        self.wanted = 0
        self.due, self.due_at = 0.0, time.monotonic()
        self.leader: str | None = None
        # The worker behind each share's fencing token.
        self.owners: dict[int, str | None] = {}
        # Orders whose worker is to die after the charge, and orders whose worker has.
        self.doomed: set[str] = set()
        self.interrupted: list[Order] = []
        self.kills = 0
        self.finishing = False
        self.verdict: str | None = None
        self.events: list[dict[str, Any]] = []
        self.begun = time.monotonic()
        self.commands: queue.SimpleQueue[str] = queue.SimpleQueue()
        self.snapshot = b"null"

    def tell(self, kind: str, text: str) -> None:
        at = time.monotonic() - self.begun
        self.events.append({"at": at, "kind": kind, "text": text})
        print(f"  {at:5.1f} s  {text}", flush=True)

    def run_until(self, what: str, holds: Callable[[], object]) -> None:
        """Keeps the shop going until the condition holds. Fails if nothing happens for long."""
        progress, deadline = None, 0.0
        while not holds():
            if progress != (now := (self.ended(), self.kills)):
                progress, deadline = now, time.monotonic() + PATIENCE_S
            if time.monotonic() > deadline:
                raise Failed(f"waited {PATIENCE_S} s for {what}")
            self.tick()

    def tick(self) -> None:
        time.sleep(0.2)
        self.fleet.check()
        while not self.commands.empty():
            self.obey(self.commands.get())
        self.place_orders()
        # Outcomes first: the journals are then complete for each order that has ended.
        self.read_cluster()
        self.read_journals()
        self.kill_after_charges()
        self.publish()

    def obey(self, command: str) -> None:
        if command == "finish":
            self.finishing = True
        elif command == "orders":
            self.wanted = min(self.wanted + 100, ORDERS_MAX)
        elif command == "charge":
            self.doom(len(self.orders) + 1)
        elif name := (self.leader if command == "leader" else command):
            self.kill(name, ", the leader" if name == self.leader else "")

    def kill(self, name: str, detail: str) -> bool:
        killed = self.fleet.kill(name)
        if killed:
            self.kills += 1
            self.tell("kill", f"kill -9 {name}{detail}")
        return killed

    def doom(self, number: int) -> None:
        """Has the worker of a future order killed between the charge and the bank's answer."""
        if number <= ORDERS_MAX:
            hold_file(self.fleet.directory, "bank", str(number)).touch()
            self.doomed.add(str(number))
            self.wanted = max(self.wanted, number)

    def kill_after_charges(self) -> None:
        for order in [self.orders[run] for run in self.doomed if run in self.orders]:
            tokens = [call.token for call in order.calls if call.action == "charge"]
            worker = self.owners.get(tokens[-1]) if tokens else None
            if worker and self.kill(worker, f": it has charged order {order.id}, and not recorded that yet"):
                self.doomed.remove(order.id)
                self.interrupted.append(order)
                hold_file(self.fleet.directory, "bank", order.id).unlink()

    def place_orders(self) -> None:
        # A pause of the demo must not end in a burst of orders.
        elapsed, self.due_at = min(time.monotonic() - self.due_at, 1.0), time.monotonic()
        self.due = min(self.due + elapsed * self.orders_per_s, self.wanted)
        while len(self.orders) < int(self.due):
            order = Order.numbered(len(self.orders) + 1)
            self.orders[order.id] = order
            self.unsent.append(order)
        # Sending an order twice is safe: the same id is the same run.
        while self.unsent and self.leader and self.leader not in self.fleet.down:
            order = self.unsent[0]
            data = {"item": order.item, "cents": order.cents, "city": order.city}
            if self.fleet.request(f"/v1/kv/{SAGA}/new/{order.id}", create=data) is None:
                return
            self.unsent.pop(0)

    def read_cluster(self) -> None:
        cluster = self.fleet.request("/v1/cluster") or {}
        leader = f"member-{cluster.get('leader')}"
        if leader not in MEMBERS or leader in self.fleet.down:
            self.leader = None
        elif leader != self.leader:
            self.leader = leader
            self.tell("good", f"{leader} leads the cluster")
        if locks := self.fleet.request(f"/v1/locks?stale&prefix={SAGA}/v1~shards/own/"):
            claims = [lock["owner"] for lock in locks["locks"]]
            self.owners = {claim["token"]: self.fleet.worker_of(claim["session_owner"]) for claim in claims}
        if not self.is_idle() and (done := self.fleet.request(f"/v1/kv/{SAGA}/done/?stale&limit={ORDERS_MAX}")):
            for key in done["keys"]:
                order = self.orders.get(key["key"].rpartition("/")[2])
                if order and not order.outcome:
                    record = json.loads(key["value"])
                    order.outcome = record["outcome"]
                    if order.outcome == "undone":
                        self.tell("undo", f"order {order.id} is undone: {record['why']}")

    def read_journals(self) -> None:
        for name, database in self.databases.items():
            rows = database.execute("SELECT rowid, * FROM journal WHERE rowid > ?", [self.rows_read[name]])
            for row, run, *columns in rows.fetchall():
                self.rows_read[name] = row
                if run not in self.orders:
                    continue
                call = Call(*columns)
                self.orders[run].calls.append(call)
                if (call.action, call.result) == ("charge", "repeat"):
                    worker = self.owners.get(call.token) or "a worker"
                    self.tell("good", f"{worker} continues order {run} with the same key: no second charge")

    def ended(self) -> int:
        return sum(order.outcome is not None for order in self.orders.values())

    def is_idle(self) -> bool:
        return self.ended() == self.wanted

    def count(self, action: str | None, result: str = "effect") -> int:
        return sum(order.count(action, result) for order in self.orders.values())

    def publish(self) -> None:
        orders = self.orders.values()
        state = {
            "wanted": self.wanted,
            "kills": self.kills,
            "twice": sum(order.count("charge") > 1 for order in orders),
            "faults": [fault for order in orders if order.outcome for fault in order.faults()],
            "verdict": self.verdict,
            "leader": self.leader,
            "down": sorted(self.fleet.down.copy()),
            "members": self.fleet.addresses,
            "workers": {name: list(self.owners.values()).count(name) for name in WORKERS},
            "services": [
                {"name": name, "done": self.count(action), "undone": self.count(undo) + self.count(action, "refused")}
                for name, (action, undo) in SERVICES.items()
            ],
            "orders": [
                {
                    "id": order.id,
                    "about": f"{order.item} to {order.city}, ${order.cents / 100:.2f}",
                    "steps": order.steps(),
                    "outcome": order.outcome,
                    "repeats": sum(call.result == "repeat" for call in order.calls),
                }
                for order in orders
            ],
            "events": self.events[-50:],
        }
        self.snapshot = json.dumps(state).encode()
