"""The cost of a lease's holder and the latency of a single renewal, on Ringfence and etcd."""

from __future__ import annotations

import http.client
import json
import time
from argparse import Namespace
from contextlib import closing
from functools import partial
from statistics import median
from typing import Any

from . import spread, turns
from .charts import number
from .measuring import NoResult, run
from .systems import TITLES
from .systems.as_etcd import RingfenceAsEtcd
from .systems.etcd import Etcd
from .systems.system import SystemInSetting

HOLDERS = 3000
# Each holder renews three times while the CPU time counts.
CPU_S = 10
# The single renewals follow, while the holders go on.
RENEWALS_S = 5
RENEWALS = 25
# Longer than the gap that Ringfence keeps between two batches.
PAUSE_S = 0.05
# Each row's title, and the figure under which it is saved.
ROWS = {
    "holder": ("CPU µs for each holder and second", spread.CPU),
    "single": ("A single renewal, p50 in ms", spread.P50),
    "in_turn": ("One caller's renewals in sequence, p50 in ms", spread.P50),
}
TITLE = "Leases"


def measure(given: Namespace) -> dict[str, Any]:
    """Returns the results' part `leases`."""
    systems = [kind(given.programs, given.versus) for kind in (RingfenceAsEtcd, Etcd)]
    with turns.running(systems):
        sides = {system.name: partial(turn, system) for system in systems}
        found = turns.take({"leases": sides}, given.rounds)["leases"]
    rows = {row: {name: summed_up(rounds, row) for name, rounds in found.items()} for row in ROWS}
    return {"leases": {"rounds": given.rounds, "built_by": given.built_by, "rows": rows}}


def turn(system: SystemInSetting, round_number: int) -> turns.Figures:
    cpu_s: list[float] = []
    figures: turns.Figures = {}
    # Each round's caller asks another member.
    ports = system.servers.ports
    port = ports[round_number % len(ports)]

    def each_second(at_s: int, used: tuple[float, int]) -> None:
        cpu_s.append(used[0])
        if at_s == CPU_S:
            figures["holder"] = (cpu_s[-1] - cpu_s[0]) * 1e6 / CPU_S / HOLDERS
            figures["single"] = renewal_ms(port, PAUSE_S)
            figures["in_turn"] = renewal_ms(port, 0)

    seconds = CPU_S + RENEWALS_S
    held = run(system, "hold", clients=HOLDERS, seconds=seconds, each_second=each_second)
    return {**held, **figures}


def renewal_ms(port: int, pause_s: float) -> float:
    """Returns the median time of a renewal through etcd's JSON gateway."""
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=10)) as connection:

        def ask(call: str, **request: object) -> Any:
            connection.request("POST", f"/v3/lease/{call}", json.dumps(request).encode())
            return json.loads(connection.getresponse().read())

        try:
            lease = ask("grant", TTL=60)["ID"]
            times = []
            for _ in range(RENEWALS):
                time.sleep(pause_s)
                began = time.perf_counter()
                ttl = ask("keepalive", ID=lease)["result"]["TTL"]
                times.append((time.perf_counter() - began) * 1000)
                if int(ttl) <= 0:
                    raise NoResult("a renewed lease has expired")
            ask("revoke", ID=lease)
        except (OSError, KeyError, ValueError, http.client.HTTPException) as error:
            raise NoResult(f"a single renewal failed: {error!r}") from error
    return median(times)


def summed_up(rounds: list[turns.Figures], row: str) -> spread.Figures:
    def of_row(one: turns.Figures) -> turns.Figures:
        return {ROWS[row][1]: one[row], "ops": one["ops"], "errors": one["errors"]}

    return spread.of_rounds([one if "failed" in one else of_row(one) for one in rounds])


def table(leases: dict[str, Any]) -> tuple[str, list[str], list[list[str]]]:
    """Returns the introduction, head and rows of the page's table."""
    built = f" Ringfence is built by `{leases['built_by']}`." if leases["built_by"] else ""
    introduction = (
        f"The Rust etcd client holds {number(HOLDERS)} leases of 10 s, and renews each on its own "
        f"stream, every third of that time. The CPU time counts for {CPU_S} s. Then one more "
        f"caller renews {RENEWALS} times through the JSON gateway, first with pauses of "
        f"{PAUSE_S * 1000:.0f} ms, and then without. Each system ran {leases['rounds']} rounds "
        f"(`scripts/bench --publish --parts leases`).{built}"
    )
    names = ["ringfence", "etcd"]
    rows = [
        [title, *spread.cells([leases["rows"][row][name] for name in names], key)]
        for row, (title, key) in ROWS.items()
    ]
    return introduction, ["Figure", *(TITLES[name] for name in names)], rows
