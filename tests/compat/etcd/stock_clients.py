"""Stock clients, with default settings, each hold a lock and a watch through four conditions.

A program in `holders` takes a port, its name and a TTL. It watches `events/`, takes the lock of its
name, and prints `holds KEY`. It prints `event KEY BYTES` for each event, and exits if the watch
reports a break. Two kinds of keys are also commands:

| Key | The holder | Then prints |
|---|---|---|
| events/check-… | Renews its lease, reads `data/`, and copies the event's value | done KEY BYTES |
| events/release | Releases the lock | released |
"""

import json
import shlex
import signal
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import install
from storm_cluster import SERVERS, Gateway, Json, encoded
from testbed import Cluster, Failed, Program, same, until

# Node and jetcd renew after a third of it. The rest outlasts any condition.
TTL_S = 150
LARGE = 1_000_000
# A busy machine must cause no elections.
PATIENT_FLAGS = {
    "ringfence": [
        "--heartbeat-ms=1000",
        "--election-timeout-ms-min=4000",
        "--election-timeout-ms-max=5000",
    ],
    "etcd": ["--election-timeout=4000"],
}


class Scene:
    """Three members, and the holders. These reach the first member, through the proxy."""

    def __init__(self, server: str, cleanups: ExitStack) -> None:
        place = install.log_directory(f"clients-{server}")
        commands = install.holders(place)
        self.server = server
        self.members = SERVERS[server](place, 3, cleanups)
        self.members.flags = PATIENT_FLAGS[server]
        self.members.start()
        # A new cluster is ready just before it has the feature level for etcd's leases.
        self.ask("lease/grant", {"TTL": TTL_S})
        self.events: list[str] = []
        self.data_bytes = 0
        self.failures: list[str] = []
        self.holders: dict[str, Program] = {}
        port = self.members.proxy.addresses[0].split(":")[1]
        for name, command in commands.items():
            words = [port, name, str(TTL_S)]
            self.holders[name] = Program(shlex.join(command), words, place, Cluster(Path(), place))
            cleanups.callback(self.holders[name].stop)
        self.locks = {name: self.get(one.until("holds ")) for name, one in self.holders.items()}
        same("all locks have a key", all(self.locks.values()), True)

    def ask(self, path: str, request: Json) -> Any:
        """Waits out an election, so the request must be safe to repeat."""

        def attempt() -> bytes | None:
            with ExitStack() as cleanups:
                gateway = Gateway(self.members.ports[0], cleanups)
                gateway.send(path, request)
                try:
                    return gateway.receive()
                except ConnectionError:
                    return None

        return json.loads(until(f"{path} has an answer", attempt))

    def get(self, key: str) -> Any:
        return self.ask("kv/range", {"key": encoded(key)}).get("kvs", [None])[0]

    def create(self, key: str, size: int = 1) -> None:
        absent = {"key": encoded(key), "target": "CREATE"}
        put = {"key": encoded(key), "value": encoded("x" * size)}
        self.ask("kv/txn", {"compare": [absent], "success": [{"request_put": put}]})
        if key.startswith("events/"):
            self.events.append(f"event {key} {size}")
        else:
            self.data_bytes += size

    @contextmanager
    def paused(self) -> Iterator[None]:
        for holder in self.holders.values():
            holder.process.send_signal(signal.SIGSTOP)
        yield
        for holder in self.holders.values():
            holder.process.send_signal(signal.SIGCONT)

    def expect(self, title: str, check: Callable[[str, Program], None]) -> None:
        """Checks all holders at once. The others go on without one that fails."""
        with ThreadPoolExecutor() as pool:
            results = {name: pool.submit(check, name, one) for name, one in self.holders.items()}
        for name, result in results.items():
            what = f"{name} on {self.server}: {title}"
            if error := result.exception():
                print(f"FAILED: {what}: {error}", flush=True)
                self.failures.append(f"{name} ({title})")
                self.holders.pop(name).stop()
            else:
                print(f"ok: {what}", flush=True)

    def still_holds(self, name: str, holder: Program) -> None:
        """The last event must be a check."""
        _, key, size = self.events[-1].split()
        same("the bytes that it read", int(holder.until(f"done {key} ")), self.data_bytes)
        same("its events", [one for one in holder.said() if one.startswith("event ")], self.events)
        copy = self.get(f"copies/{name}/{key}")["value"]
        same("its copy is whole", copy == encoded("x" * int(size)), True)
        same("its lock's key", self.get(holder.until("holds ")), self.locks[name])

    def has_released(self, _: str, holder: Program) -> None:
        holder.until("released")
        same("its lock's key", self.get(holder.until("holds ")), None)


def pause(scene: Scene) -> None:
    """The clients answer no ping for 25 s, while events fill their sockets."""
    with scene.paused():
        for number in range(40):
            scene.create(f"events/pause-{number}", 10_000)
        time.sleep(25)
        scene.create("events/check-pause")


def narrow(scene: Scene) -> None:
    """One answer takes over 20 s to arrive, and pings wait behind it."""
    for number in range(3):
        scene.create(f"data/{number}", LARGE)
    scene.members.proxy.bytes_per_second = 128 << 10
    for number in range(20):
        scene.create(f"events/narrow-{number}", 10_000)
    scene.create("events/check-narrow")


def outage(scene: Scene) -> None:
    """The clients' member is alone for 15 s."""
    scene.members.stop(1, 2)
    time.sleep(15)
    scene.members.start(1, 2)
    scene.create("events/check-outage")


def large(scene: Scene) -> None:
    """More events wait than fit in gRPC's usual limit of 4 MiB for a message."""
    with scene.paused():
        for number in range(12):
            scene.create(f"events/large-{number}", LARGE)
    scene.create("events/check-large", LARGE)


CONDITIONS = {condition.__name__: condition for condition in (pause, narrow, outage, large)}


def hold(server: str, only: str | None) -> None:
    with ExitStack() as cleanups:
        scene = Scene(server, cleanups)
        for title in [only] if only else list(CONDITIONS):
            CONDITIONS[title](scene)
            scene.expect(title, scene.still_holds)
            scene.members.proxy.bytes_per_second = None
        scene.create("events/release")
        scene.expect("release", scene.has_released)
    if scene.failures:
        raise Failed(", ".join(scene.failures))
