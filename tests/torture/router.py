"""Carries the packets between a run's networks, and delays, limits or drops them.

Not every kernel has netem, so each machine gets a TUN device in place of its link to the bridge.
The router also serves the names sN.torture.test. `conditions.rs` starts it in the bridge's network.

Each line of input names the server whose links to other servers drop large packets, or is empty.
The router answers with the number of delayed or dropped packets. It ends with its input.
"""

import argparse
import fcntl
import heapq
import os
import random
import re
import select
import socket
import struct
import subprocess
import time

TUNSETIFF = 0x400454CA
TUN_WITHOUT_HEADER = 0x1001
NAME_SERVER = "10.77.3.1"
# The third byte of an address tells the kind of machine.
SERVERS, CLIENTS, NAME_SERVERS = 0, 1, 3
SMALL_MTU = 1400
# A narrow link drops the packets that would wait longer than this.
QUEUE_SECONDS_MAX = 0.2


def attach(namespace: str | None, address: str) -> int:
    """Returns the TUN device of a machine, or without a namespace the router's own."""
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"eth0", TUN_WITHOUT_HEADER))
    ip = ["ip", "-n", namespace] if namespace else ["ip"]
    if namespace:
        subprocess.run([*ip, "link", "del", "eth0"], check=True)
        subprocess.run(["ip", "link", "set", "eth0", "netns", namespace], check=True)
    steps = f"addr add {address}/16 dev eth0\nlink set eth0 up\n"
    subprocess.run([*ip, "-batch", "-"], input=steps, text=True, check=True)
    return device


def resolve(query: bytes) -> bytes:
    question = query[12 : query.index(0, 12) + 5]
    record = b""
    if server := re.fullmatch(rb"\x02s(\d)\x07torture\x04test\0\0\x01\0\x01", question):
        record = struct.pack(">HHHIH4B", 0xC00C, 1, 1, 0, 4, 10, 77, SERVERS, int(server[1]))
    return query[:2] + struct.pack(">5H", 0x8580, 1, bool(record), 0, 0) + question + record


class Links:
    """Decides the fate of each packet."""

    def __init__(self, delay: float, rate: float, loss: float) -> None:
        self.delay, self.rate, self.loss = delay, rate, loss
        self.small_mtu_at = b""
        self.free_at: dict[bytes, float] = {}
        self.affected = 0

    def arrival(self, packet: bytes, now: float) -> float | None:
        source, target = packet[12:16], packet[16:20]
        if target[2] == NAME_SERVERS and target != socket.inet_aton(NAME_SERVER):
            return None
        if max(source[2], target[2]) > CLIENTS:
            return now
        is_too_large = len(packet) > SMALL_MTU and self.small_mtu_at in (source, target)
        if (is_too_large and source[2] == target[2]) or random.random() < self.loss:
            return None
        begins = max(now, self.free_at.get(source + target, now))
        if begins > now + QUEUE_SECONDS_MAX:
            return None
        self.free_at[source + target] = begins + len(packet) / self.rate
        return self.free_at[source + target] + self.delay


def route(devices: dict[bytes, int], names: socket.socket, links: Links) -> None:
    queue: list[tuple[float, int, bytes]] = []
    while True:
        pause = max(0.0, queue[0][0] - time.monotonic()) if queue else None
        for ready in select.select([0, names.fileno(), *devices.values()], [], [], pause)[0]:
            if ready == 0:
                if not (line := os.read(0, 64).decode()):
                    return
                links.small_mtu_at = socket.inet_aton(line.strip() or "0.0.0.0")
                print(links.affected, flush=True)
            elif ready == names.fileno():
                query, asker = names.recvfrom(512)
                names.sendto(resolve(query), asker)
            elif (packet := os.read(ready, 2048))[0] >> 4 == 4:
                now = time.monotonic()
                arrival = links.arrival(packet, now)
                links.affected += arrival != now
                if arrival is not None and packet[16:20] in devices:
                    heapq.heappush(queue, (arrival, devices[packet[16:20]], packet))
        while queue and queue[0][0] <= time.monotonic():
            _, device, packet = heapq.heappop(queue)
            os.write(device, packet)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--round-trip-ms", type=float, default=0)
    parser.add_argument("--bits-per-second", type=float, default=float("inf"))
    parser.add_argument("--loss", type=float, default=0)
    parser.add_argument("machines", nargs="+", metavar="NAMESPACE=ADDRESS")
    given = parser.parse_args()
    machines = [machine.rsplit("=", 1) for machine in given.machines] + [(None, NAME_SERVER)]
    devices = {socket.inet_aton(address): attach(name, address) for name, address in machines}
    names = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    names.bind((NAME_SERVER, 53))
    route(devices, names, Links(given.round_trip_ms / 2000, given.bits_per_second / 8, given.loss))


main()
