"""Measures the gateway beside nginx, and its limit for each consumer. See scripts/gateway-cost."""

from __future__ import annotations

import os
import socket
import subprocess
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from testbed import free_port, is_listening, until

CONNECTIONS = 30
PLAIN_REQUESTS = 60_000
CONSUMERS = 10_000
GREEDY_CONSUMERS = 20
LIMIT = 100

NGINX = """daemon off; master_process off; pid {name}.pid; error_log stderr;
events {{}}
http {{
    access_log off; keepalive_requests 1000000;
    upstream service {{ server 127.0.0.1:{service}; keepalive 64; keepalive_requests 1000000; }}
    server {{ listen 127.0.0.1:{port}; location / {{ {action} }} }}
}}"""
PROXY = 'proxy_pass http://service; proxy_http_version 1.1; proxy_set_header Connection "";'


def start(stack: ExitStack, port: int, *command: str) -> int:
    """Starts a server, waits for its port, and returns its process id."""
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    stack.callback(process.wait)
    stack.callback(process.kill)
    until(f"{command[0]} listens", lambda: process.poll() is not None or is_listening(port))
    if process.returncode is not None:
        raise SystemExit(f"{command[0]} didn't start")
    return process.pid


def send(ports: list[int], path: str, consumers: list[int]) -> list[int]:
    """Sends one request for each item, in turn to each port, and returns the statuses."""
    addresses = [("127.0.0.1", ports[nth % len(ports)]) for nth in range(CONNECTIONS)]
    streams = [socket.create_connection(address, 30).makefile("rwb") for address in addresses]
    statuses = []
    for first in range(0, len(consumers), CONNECTIONS):
        batch = list(zip(streams, consumers[first : first + CONNECTIONS]))
        for stream, consumer in batch:
            forwarded = f"X-Forwarded-For: 10.0.{consumer // 256}.{consumer % 256}"
            stream.write(f"GET {path} HTTP/1.1\r\nHost: shop\r\n{forwarded}\r\n\r\n".encode())
            stream.flush()
        for stream, _ in batch:
            statuses.append(int(stream.readline().split()[1]))
            length = 0
            while line := stream.readline().strip().lower():
                if line.startswith(b"content-length:"):
                    length = int(line.split(b":")[1])
            stream.read(length)
    return statuses


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().split()
    return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def peak_mib(pid: int) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) // 1024


def microseconds_each(pid: int, port: int) -> float:
    before = cpu_seconds(pid)
    statuses = set(send([port], "/plain", [0] * PLAIN_REQUESTS))
    if statuses != {200}:
        raise SystemExit(f"plain requests got {statuses}")
    return (cpu_seconds(pid) - before) / PLAIN_REQUESTS * 1e6


def check_limit(ports: list[int], pids: list[int]) -> None:
    # Every other request is a greedy consumer's.
    pairs = ((GREEDY_CONSUMERS + nth, nth // 3 % GREEDY_CONSUMERS) for nth in range(CONSUMERS))
    consumers, began = [consumer for pair in pairs for consumer in pair], time.monotonic()
    statuses = send(ports, "/limited", consumers)
    admitted = Counter(consumer for consumer, status in zip(consumers, statuses) if status == 200)
    greedy = [admitted[consumer] for consumer in range(GREEDY_CONSUMERS)]
    print(f"{len(admitted)} consumers were admitted in {time.monotonic() - began:.0f} s")
    print(f"greedy ones got {min(greedy)} to {max(greedy)} requests, at a limit of {LIMIT}")
    print(f"the gateways' peak memory: {[peak_mib(pid) for pid in pids]} MiB")


def measure(stack: ExitStack, folder: Path) -> None:
    member, service, proxy, *ports = (free_port() for _ in range(6))
    os.environ["RINGFENCE_ENDPOINTS"] = f"127.0.0.1:{member}"
    listen = [f"--client-listen=127.0.0.1:{member}", f"--peer-listen=127.0.0.1:{free_port()}"]
    start(stack, member, "ringfenced", "--dev", f"--data-dir={folder}/data", *listen)

    def start_nginx(name: str, port: int, action: str) -> int:
        (folder / name).write_text(
            NGINX.format(name=name, service=service, port=port, action=action)
        )
        return start(stack, port, "nginx", "-p", str(folder), "-c", name)

    start_nginx("service", service, "return 200 ok;")
    nginx = start_nginx("proxy", proxy, PROXY)
    for name, more in ("plain", []), ("limited", [f"--consumer-per-minute={LIMIT}"]):
        route = [name, f"--path=/{name}", f"--to={name}", f"--at=127.0.0.1:{service}", *more]
        command = ["ringfence", "gateway", "route", "put", "front", *route]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    gateway = ["ringfence", "gateway", "front", "--behind-proxy"]
    pids = [start(stack, port, *gateway, f"--listen=127.0.0.1:{port}") for port in ports]
    for _ in range(3):
        ours, theirs = microseconds_each(pids[0], ports[0]), microseconds_each(nginx, proxy)
        print(f"a plain request: {ours:.0f} µs of CPU, nginx {theirs:.0f} µs: {ours / theirs:.2f}x")
    check_limit(ports, pids)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory, ExitStack() as servers:
        measure(servers, Path(directory))
