"""redis-py as a Sentinel client, in both protocols. See failovers.py."""

from __future__ import annotations

import sys
import time
from pathlib import Path
from typing import Any

import redis
from redis.sentinel import Sentinel


def connect(protocol: int) -> Any:
    members, user, password = sys.argv[1:]
    pairs = [address.split(":") for address in members.split(",")]
    addresses = [(host, int(port)) for host, port in pairs]
    sentinels = Sentinel(addresses, sentinel_kwargs={"protocol": protocol}, protocol=protocol)
    return sentinels.master_for("mymaster", username=user, password=password, socket_timeout=20)


def writes(client: Any, key: str) -> bool:
    try:
        return bool(client.set(key, 1))
    except redis.ConnectionError as error:
        print(key, error, flush=True)
        return False


def main() -> None:
    clients = {f"redis-py-{protocol}": connect(protocol) for protocol in (2, 3)}
    assert all(writes(client, f"before:{name}") for name, client in clients.items())
    print("ready", flush=True)
    while not Path("killed").exists():
        time.sleep(0.1)
    for name, client in clients.items():
        while not writes(client, f"after:{name}"):
            time.sleep(0.2)


main()
