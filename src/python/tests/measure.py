"""Measures `get` beside the Rust client, the import, and the processor time of a waiting lock."""

import os
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from statistics import median

import ringfence
from testbed import Cluster

ROUNDS = 5
WAIT_S = 10
VALUE_BYTES = 100


def rust_get_ms(cluster: Cluster) -> float:
    options = f"--clients 1 --keys 1 --value-size {VALUE_BYTES} --warmup 200ms --duration 1s"
    return float(cluster.ask("bench", "get", *options.split())[-1]["p50_ms"])


def python_get_ms(client: ringfence.Client) -> float:
    client.kv.put("measured", b"v" * VALUE_BYTES)
    times = []
    end = time.perf_counter() + 1
    while (begun := time.perf_counter()) < end:
        client.kv.get("measured")
        times.append(time.perf_counter() - begun)
    return median(times) * 1000


def import_s(module: str) -> float:
    code = f"from time import perf_counter as now; t = now(); import {module}; print(now() - t)"
    return median(float(subprocess.check_output([sys.executable, "-c", code])) for _ in range(9))


def waiting_cpu_ms(cluster: Cluster, client: ringfence.Client) -> float:
    cluster.ask("lock", "acquire", "busy", "--detach", "--ttl", "10min")
    begun = time.process_time()
    with suppress(ringfence.WaitTimeoutError):
        client.lock("busy", timeout=WAIT_S).acquire()
    return (time.process_time() - begun) * 1000


def measure(cluster: Cluster) -> None:
    client = ringfence.Client(cluster.environment["RINGFENCE_ENDPOINTS"])
    rounds = [(rust_get_ms(cluster), python_get_ms(client)) for _ in range(ROUNDS)]
    rust, python = (median(times) for times in zip(*rounds, strict=True))
    print(f"get, median: Rust {rust:.3f} ms, Python {python:.3f} ms, ratio {python / rust:.2f}")
    for module in ["ringfence", "ringfence.aio"]:
        print(f"import {module}, median: {import_s(module):.3f} s")
    print(f"waiting {WAIT_S} s for a lock: {waiting_cpu_ms(cluster, client):.1f} ms of CPU time")


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        cluster = Cluster(Path(os.environ["RINGFENCED"]).parent, Path(directory) / "cluster")
        try:
            # With one member, both clients surely ask the same one.
            cluster.start("--nodes", "1")
            measure(cluster)
        finally:
            cluster.control("wipe")


if __name__ == "__main__":
    main()
