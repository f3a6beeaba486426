"""Runs the demo of scripts/demo-orders, once the programs are built."""

from __future__ import annotations

import argparse
import contextlib
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

from board import Board
from fleet import WORKERS, Fleet
from service import SERVICES
from shop import Shop
from testbed import Failed

ORDERS = 100
# The time that a person has to open the page before the orders begin.
AUDIENCE_S = 20
ENDING_SIGNALS = [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]


def open_shop(shop: Shop) -> None:
    def is_ready(service: str) -> bool:
        lock = shop.fleet.request(f"/v1/locks/shop/{service}~service") or {"owners": []}
        return any('"ready"' in claim["value"] for claim in lock["owners"])

    print("Starting three members, three workers and four services.", flush=True)
    shop.fleet.start()
    shop.run_until("each worker to own shares", lambda: set(WORKERS) <= set(shop.owners.values()))
    shop.run_until("the services to be ready", lambda: all(map(is_ready, SERVICES)))


def sell(shop: Shop) -> None:
    before = shop.wanted
    shop.tell("info", f"{ORDERS} orders come in, each by one HTTP request")
    shop.obey("orders")
    shop.doom(before + 20)
    shop.run_until("most orders to come in", lambda: len(shop.orders) >= before + 65 and shop.leader)
    shop.obey("leader")
    shop.run_until("all orders to end", shop.is_idle)


def audit(shop: Shop) -> None:
    """Checks the services' own journals against the outcomes in the cluster."""
    orders = shop.orders.values()
    faults = [fault for order in orders for fault in order.faults()]
    if not shop.interrupted or not all(order.count("charge", "repeat") for order in shop.interrupted):
        faults.append("no worker repeated the charge that a killed worker had left unrecorded")
    if faults:
        raise Failed("\n  ".join(faults))
    repeats = sum(call.result == "repeat" for order in orders for call in order.calls)
    print(f"\n✓ All {len(orders)} orders ended, although {shop.kills} processes were killed.")
    print(f"✓ {shop.count('ship')} were reserved, charged, invoiced and shipped, each exactly once.")
    print(f"✓ {shop.count('refund')} were refused by shipping, and each of their effects was undone once.")
    print(f"✓ Requests that came again, and had no second effect: {repeats}.\n", flush=True)


def tell_story(shop: Shop, port: int, stay: bool) -> None:
    try:
        board = Board(shop, port)
    except (OSError, OverflowError) as error:
        raise Failed(f"the page can't use port {port}: {error}") from error
    print(f"\nWatch it live, and kill what you like: {board.url}\n", flush=True)
    open_shop(shop)
    if stay and not board.opened.is_set():
        print(f"The orders begin when you open the page, or in {AUDIENCE_S} s.", flush=True)
        board.opened.wait(AUDIENCE_S)
    sell(shop)
    audit(shop)
    if not stay:
        return
    print(f"The shop stays open at {board.url} until you press Ctrl-C. Try in another terminal:")
    endpoints = shop.fleet.environment["RINGFENCE_ENDPOINTS"]
    print(f"  {shop.fleet.binaries}/ringfence --endpoints {endpoints} saga show shop/order 7\n", flush=True)
    signal.signal(signal.SIGINT, lambda *_: shop.commands.put("finish"))
    while not shop.finishing:
        shop.tick()
    signal.signal(signal.SIGINT, signal.default_int_handler)
    shop.wanted = len(shop.orders)
    shop.run_until("the open orders to end", shop.is_idle)
    audit(shop)


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/demo-orders")
    parser.add_argument("binaries", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--port", type=int, default=0)
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--stay", action="store_true")
    mode.add_argument("--unattended", action="store_true")
    options = parser.parse_args()
    stay = options.stay or (sys.stdin.isatty() and sys.stdout.isatty() and not options.unattended)
    for number in ENDING_SIGNALS:
        signal.signal(number, signal.default_int_handler)

    directory = Path(tempfile.mkdtemp(prefix="ringfence-orders-"))
    # For an audience, the shop works slowly enough to follow.
    fleet = Fleet(options.binaries.resolve(), directory, delay_s=0.7 if stay else 0.05)
    shop = Shop(fleet, orders_per_s=4 if stay else 20)
    code = 1
    try:
        tell_story(shop, options.port, stay)
        code = 0
    except Failed as failure:
        print(f"\n✗ {failure}\n  The logs are in {directory}.", flush=True)
    except KeyboardInterrupt:
        print("\nInterrupted; cleaning up.", flush=True)
        code = 130
    finally:
        # A second Ctrl-C must not leave processes behind.
        for number in ENDING_SIGNALS:
            signal.signal(number, signal.SIG_IGN)
        shop.verdict = {0: "passed", 1: "failed"}.get(code, "was interrupted")
        shop.publish()
        # Gives the page time to fetch the verdict.
        time.sleep(0.5)
        with contextlib.suppress(Failed):
            fleet.stop()
        if code != 1:
            shutil.rmtree(directory, ignore_errors=True)
    return code


if __name__ == "__main__":
    sys.exit(main())
