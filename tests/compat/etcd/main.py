"""Reads the options that `run` describes, and runs the parts."""

import argparse
import sys
from concurrent.futures import ThreadPoolExecutor, wait

import random_calls
import stock_clients
from storm_cluster import SERVERS
from testbed import Failed
from workshop import Broken, Unavailable, skip


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/compat/etcd/run")
    parser.add_argument("part", nargs="?", choices=["calls", "clients"])
    parser.add_argument("--calls", type=positive, default=6000)
    parser.add_argument("--seed", type=positive, default=1)
    parser.add_argument("--pairs", type=positive, default=2)
    parser.add_argument("--faults", type=positive, default=1)
    parser.add_argument("--shrink", type=int, default=120)
    parser.add_argument("--only", choices=stock_clients.CONDITIONS)
    parser.add_argument("--server", choices=SERVERS)
    options = parser.parse_args()

    parts = {}
    with ThreadPoolExecutor() as pool:
        if options.part != "clients":
            parts["random calls"] = pool.submit(random_calls.compare, options)
            # Their load would disturb the clusters of the clients.
            wait(parts.values())
        if options.part != "calls":
            for server in [options.server] if options.server else list(SERVERS):
                name = f"stock clients on {server}"
                parts[name] = pool.submit(stock_clients.hold, server, options.only)
    failed = False
    for name, part in parts.items():
        try:
            part.result()
            print(f"ok: {name}")
        except Unavailable as why:
            skip(f"etcd's {name}: {why}")
        except (Broken, Failed) as why:
            print(f"FAILED: {name}: {why}")
            failed = True
    sys.exit(failed)


if __name__ == "__main__":
    main()
