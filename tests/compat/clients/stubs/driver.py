"""The conformance suite's driver for the manual's holder. `drivers.py` describes its protocol."""

from __future__ import annotations

import itertools
import json
import os
import queue
import sys
import threading
import time
from pathlib import Path
from typing import Any

import grpc

from hold import Hold
from ringfence.v1 import common_pb2, kv_pb2, kv_pb2_grpc

Command = dict[str, Any]
SAYING = threading.Lock()


class Login:
    """A channel that sends the token from RINGFENCE_CREDENTIALS."""

    def __init__(self, address: str) -> None:
        options = [("grpc.max_reconnect_backoff_ms", 1000), ("grpc.use_local_subchannel_pool", 1)]
        self.channel = grpc.insecure_channel(address, options)

    def __getattr__(self, kind: str) -> Any:
        file = os.environ.get("RINGFENCE_CREDENTIALS")
        login = [("authorization", f"Bearer {Path(file).read_text().strip()}")] if file else []

        def method(*words: Any, **named: Any) -> Any:
            call = getattr(self.channel, kind)(*words, **named)
            return lambda request, timeout, metadata=(): call(request, timeout=timeout, metadata=[*login, *metadata])

        return method


ADDRESSES = os.environ["RINGFENCE_ENDPOINTS"].split(",")
# Large transfers get their own connections, so that they delay no renewal.
MEMBERS, FOR_KEYS = ([Login(address) for address in ADDRESSES] for _ in range(2))


def say(command: Command, event: str, value: object) -> None:
    with SAYING:
        print(json.dumps({"id": command["id"], "event": event, "value": value}), flush=True)


def ask(method: str, request: Any) -> Any:
    for member in itertools.cycle(FOR_KEYS):
        try:
            return getattr(kv_pb2_grpc.KvStub(member), method)(request, timeout=120)
        except grpc.RpcError as error:
            if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.UNKNOWN):
                raise
            time.sleep(0.1)


def put(hold: Hold, command: Command, sequence: int) -> str:
    request = kv_pb2.TxnRequest(
        compare=[kv_pb2.Compare(key=hold.request.name.encode(), holds=hold.request.token)],
        then=[kv_pb2.TxnOp(put=kv_pb2.PutRequest(key=command["name"].encode(), value=command["value"].encode()))],
        request_id=common_pb2.RequestId(session_id=hold.request.holder_id, sequence=sequence),
    )
    return "" if ask("Txn", request).succeeded else "the token is stale"


def lock(job: Command, inbox: queue.Queue[Command]) -> None:
    hold = Hold(MEMBERS, job["name"], job["ttl"], b"me" if job["do"] == "lead" else b"")
    hold.start()
    limit = time.monotonic() + job.get("limit", float("inf")) / 1000
    sequence, is_acquired, is_lost, result = itertools.count(1), False, False, None
    while result is None:
        if not is_acquired and hold.held():
            is_acquired = True
            say(job, "acquired", hold.request.token)
        elif is_acquired and not is_lost and not hold.held():
            is_lost = True
            say(job, "lost", True)
        elif not is_acquired and (time.monotonic() > limit or not hold.is_alive()):
            result = "timeout" if hold.is_alive() else "the claim is lost"
        try:
            command = inbox.get(timeout=0.05)
        except queue.Empty:
            continue
        if command["do"] == "check":
            say(job, "held", hold.held())
        elif command["do"] == "put":
            say(job, "written", put(hold, command, next(sequence)))
        else:
            result = "" if command["do"] == "finish" else "cancelled"
    hold.release()
    say(job, "ended", result)


def snapshot(job: Command) -> None:
    """The holder has no watches. A read transfers as much as a watch's snapshot."""
    say(job, "snapshot", len(ask("Range", kv_pb2.RangeRequest(key=job["name"].encode(), prefix=True)).kvs))


def main() -> None:
    inboxes: dict[str, queue.Queue[Command]] = {}
    for command in map(json.loads, sys.stdin):
        if command["do"] in ("lock", "lead"):
            inboxes[command["id"]] = queue.Queue()
            threading.Thread(target=lock, args=(command, inboxes[command["id"]]), daemon=True).start()
        elif command["do"] == "watch":
            threading.Thread(target=snapshot, args=(command,), daemon=True).start()
        elif command["do"] == "count":
            say(command, "threads", threading.active_count() - 1)
        else:
            inboxes[command["id"]].put(command)


main()
