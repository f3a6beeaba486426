"""load.py SECONDS ADDRESS...: 64 clients take and release redis-py's lock, each its own."""

import multiprocessing
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import redis

CLIENTS, PROCESSES = 64, 4
SECONDS, ADDRESSES = float(sys.argv[1]), sys.argv[2:]


def client(nth: int) -> float:
    server = redis.Redis.from_url(f"redis://{ADDRESSES[nth % len(ADDRESSES)]}")
    count, begun = 0, time.monotonic()
    while time.monotonic() < begun + SECONDS:
        with server.lock(f"lock-{nth}", timeout=10):
            count += 1
    return count / (time.monotonic() - begun)


def process(first: int) -> float:
    with ThreadPoolExecutor(CLIENTS // PROCESSES) as threads:
        return sum(threads.map(client, range(first, CLIENTS, PROCESSES)))


if __name__ == "__main__":
    with multiprocessing.Pool(PROCESSES) as processes:
        print("rate", sum(processes.map(process, range(PROCESSES))))
