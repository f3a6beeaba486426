"""Imports a real ZooKeeper while a client writes to it. kazoo compares both sides.

Arguments: the `ringfence` program, ZooKeeper's port, the cluster's ZooKeeper hosts, and the port
of a ZooKeeper with skipACL.
"""

from __future__ import annotations

import json
import struct
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError
from kazoo.security import OPEN_ACL_UNSAFE, make_acl, make_digest_acl

from testbed import PATIENCE_S, expect, until
from testbed.proxy import Proxy

TOOL = [sys.argv[1], "--json", "--timeout", "60s"]
LOGIN = ("--from-user", "alice", "--from-password-file", "password")
ALICE = make_digest_acl("alice", "wonderland", all=True)
ADD_WATCH, UNIMPLEMENTED = struct.pack(">i", 106), -6


def refuse_add_watch(request: bytes) -> bytes | None:
    """Answers as ZooKeeper 3.5 does."""
    if request[8:12] != ADD_WATCH:
        return None
    return struct.pack(">i4sqi", 16, request[4:8], 0, UNIMPLEMENTED)


def connect(hosts: str, last_zxid: int = 0) -> Any:
    logins, retry = [("digest", "alice:wonderland")], {"max_tries": -1, "max_delay": 1}
    client = KazooClient(hosts, timeout=40, auth_data=logins, connection_retry=retry)
    client.last_zxid = last_zxid
    client.start(PATIENCE_S)
    return client


def tree(client: Any, path: str) -> dict[str, object]:
    """Everything that an import preserves of the persistent nodes at and below a path."""
    with suppress(NoNodeError):
        (data, stat), (acl, _) = client.get(path), client.get_acls(path)
        counters = (stat.version, stat.aversion, stat.cversion + stat.numChildren)
        nodes: dict[str, object] = {path: (data, acl, counters, stat.ctime, stat.mtime)}
        for name in client.get_children(path):
            nodes.update(tree(client, f"{path}/{name}"))
        return {} if stat.ephemeralOwner else nodes
    return {}


def is_copied(old: Any, new: Any, path: str = "/app") -> bool:
    new.sync("/")
    return tree(old, path) == tree(new, path) != {}


def switch(source: str, *flags: str) -> list[Any]:
    """Returns the events of an import with --switch, followed by its failure if it has one."""
    command = [*TOOL, "import", "zookeeper", "--from", source, "--switch", *flags]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    print(done.stdout, done.stderr, flush=True)
    lines = [json.loads(line) for line in (done.stdout + done.stderr).splitlines()]
    expect(done.returncode, lines[-1].get("exit_code", 0))
    return lines


@contextmanager
def following(source: str, *flags: str) -> Iterator[None]:
    command = [*TOOL, "import", "zookeeper", "--from", source, *LOGIN, *flags]
    with open("import.log", "w") as log, subprocess.Popen(command, stdout=log, stderr=log) as run:
        try:
            reported("copied")
            yield
        finally:
            run.kill()


def reported(word: str, times: int = 1) -> None:
    log = Path("import.log")
    until(f"the import says {word}", lambda: log.read_text().count(f'"{word}"') >= times)


@contextmanager
def writing(old: Any) -> Iterator[None]:
    def write() -> None:
        while not stop.wait(0.05):
            item = old.create("/app/queue/item-", b"work", sequence=True)
            old.create(f"{item}/part")
            old.set("/app", item.encode())
            for name in sorted(old.get_children("/app/queue"))[:-5]:
                old.delete(f"/app/queue/{name}", recursive=True)

    stop = threading.Event()
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            stop.set()
            writer.result()


def moves_while_written(old: Any, new: Any, proxy: Proxy) -> None:
    old.ensure_path("/app/queue")
    old.create("/app/null", None)
    old.create("/app/größe", bytes(range(256)) * 3000)
    old.create("/app/secret", b"s", [ALICE, make_acl("ip", "10.0.0.0/8", read=True)])
    old.create("/app/alive", ephemeral=True)
    with following(proxy.addresses[0]):
        with writing(old):
            reported("followed")
            proxy.disconnect()
            reported("copied", 2)
            old.set("/app/secret", b"changed")
        until("the events are copied", lambda: is_copied(old, new))
        proxy.refusal = refuse_add_watch
        proxy.disconnect()
        reported("copied", 3)
        old.set_acls("/app/null", [ALICE])
        old.delete("/app/größe")
        until("a comparison finds the changes", lambda: is_copied(old, new))
        expect(switch(f"{proxy.addresses[0]}/app")[-1]["error"], "IMPORT_RUNNING")
        old.set_acls("/app/queue", [ALICE])
        *_, copied, last = switch(proxy.addresses[0], *LOGIN, "--allow-ephemeral")
        expect((copied["ephemeral"], copied["refused"], last["event"]), (1, 0, "switched"))
        reported("replaced")
    proxy.refusal = lambda request: None
    expect(is_copied(old, new), True)
    expect(new.exists("/app/alive"), None)
    expect(switch(proxy.addresses[0], *LOGIN)[-1]["error"], "NOT_EMPTY")

    moved = connect(sys.argv[3], old.last_zxid)
    name = old.create("/app/queue/item-", sequence=True)
    expect(moved.create("/app/queue/item-", sequence=True), name)
    expect(moved.exists(name).czxid > old.exists(name).czxid, True)


def reports_and_protects(old: Any, new: Any, proxy: Proxy) -> None:
    source, too_long = f"{proxy.addresses[0]}/teams/b", "/teams/b/" + "n" * 70000
    for path in (too_long, "/teams/b/plain", "/teams/b-2"):
        old.ensure_path(path)
    bob = make_digest_acl("bob", "builder", all=True)
    old.create("/teams/b/private", acl=[bob, make_acl("world", "anyone", create=True)])
    old.create("/teams/b/private/lock", ephemeral=True)
    old.create("/teams/b/sasl", acl=[*OPEN_ACL_UNSAFE, make_acl("sasl", "kafka", all=True)])
    expect(switch(f"{proxy.addresses[0]}/typo")[-1]["error"], "NO_SUCH_KEY")
    expect(switch(sys.argv[3], "--replace")[-1]["error"], "USAGE")
    *events, failure = switch(source)
    refused = {event["key"] for event in events if event["event"] == "refused"}
    expect(refused, {too_long, "/teams/b/private"})
    expect(failure["error"], "INCOMPLETE")

    with following(source):
        new.create("/teams/b/early")
        old.set("/teams/b/plain", b"late")
        reported("IN_USE")
    expect(switch(source)[-1]["error"], "IN_USE")
    *_, copied, failure = switch(source, "--replace", "--allow-incomplete")
    expect((copied["written"], copied["deleted"], failure["error"]), (2, 1, "MAY_BE_HELD"))
    expect(failure["message"].endswith("1 in all: /teams/b/private"), True)
    expect("--allow-ephemeral" in failure["next"], True)
    expect(switch(source, "--allow-incomplete", "--allow-ephemeral")[-1]["event"], "switched")
    expect(is_copied(old, new, "/teams/b/sasl"), True)
    expect(new.get_children("/teams"), ["b"])
    expect(new.get("/app/secret")[0], b"changed")


def reports_unenforced_acls(lax: str) -> None:
    old = connect(lax)
    old.create("/hidden", b"data", acl=[ALICE])
    old.create("/read-only", b"data", acl=[ALICE, make_acl("world", "anyone", read=True)])
    for path in ("/hidden", "/read-only"):
        *events, failure = switch(lax + path, "--replace")
        refused = [event for event in events if event["event"] == "refused"]
        expect([(event["key"], "skipACL" in event["reason"]) for event in refused], [(path, True)])
        expect(failure["error"], "INCOMPLETE")
        expect(old.get(path)[0], b"data")


if __name__ == "__main__":
    Path("password").write_text("wonderland\n")
    sides = connect(f"127.0.0.1:{sys.argv[2]}"), connect(sys.argv[3]), Proxy([int(sys.argv[2])])
    moves_while_written(*sides)
    reports_and_protects(*sides)
    reports_unenforced_acls(f"127.0.0.1:{sys.argv[4]}")
