"""Orders, what the services did for them, and the check that this was right."""

from __future__ import annotations

import random
from dataclasses import dataclass, field
from typing import NamedTuple

from service import NO_DELIVERY, SERVICES

ITEMS = {"green tea": 850, "teapot": 3400, "coffee": 1290, "grinder": 5900, "two cups": 1800, "honey": 720}
CITIES = ["Lisbon", "Osaka", "Nairobi", "Oslo", "Lima", "Toronto", "Hanoi"]


class Call(NamedTuple):
    """One row of a service's journal."""

    action: str
    result: str
    cents: int
    token: int


@dataclass
class Order:
    id: str
    item: str
    cents: int
    city: str
    calls: list[Call] = field(default_factory=list)
    # "done" or "undone", from the cluster's record.
    outcome: str | None = None

    @classmethod
    def numbered(cls, number: int) -> Order:
        item = random.choice(list(ITEMS))
        return cls(str(number), item, ITEMS[item], NO_DELIVERY if number % 9 == 7 else random.choice(CITIES))

    def count(self, action: str | None, result: str = "effect") -> int:
        return sum(call.action == action and call.result == result for call in self.calls)

    def steps(self) -> list[str]:
        """The state of each step, by the services' journals."""

        def state(action: str, undo: str | None) -> str:
            if self.count(action, "refused"):
                return "refused"
            return "undone" if self.count(undo) else "done" if self.count(action) else "open"

        return [state(action, undo) for action, undo in SERVICES.values()]

    def faults(self) -> list[str]:
        """Compares an order that has ended with what should have happened to it."""
        refused = self.city == NO_DELIVERY
        expected = {}
        for action, undo in SERVICES.values():
            if undo:
                expected.update({action: 1, undo: int(refused)})
            else:
                expected[action] = int(not refused)
        faults = [
            f"order {self.id}: `{action}` happened {self.count(action)} times instead of {times}"
            for action, times in expected.items()
            if self.count(action) != times
        ]
        if self.outcome != ("undone" if refused else "done"):
            faults.append(f"order {self.id} to {self.city} ended as {self.outcome}")
        return faults
