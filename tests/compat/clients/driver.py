"""The conformance suite's driver for the Python package. `drivers.py` describes its protocol."""

import asyncio
import json
import sys
import threading
from collections.abc import Awaitable
from typing import Any

import ringfence
from ringfence.aio import Client, Lock

Command = dict[str, Any]


def say(command: Command, event: str, value: object) -> None:
    print(json.dumps({"id": command["id"], "event": event, "value": value}), flush=True)


async def report(command: Command, event: str, call: Awaitable[object]) -> None:
    try:
        await call
        say(command, event, "")
    except ringfence.CompactedError:
        say(command, event, "compacted")
    except ringfence.WaitTimeoutError:
        say(command, event, "timeout")
    except (ringfence.RingfenceError, asyncio.CancelledError) as error:
        say(command, event, repr(error))


class Job:
    def __init__(self, client: Client, command: Command) -> None:
        self.client, self.command, self.name = client, command, command["name"]
        self.inbox: asyncio.Queue[Command] = asyncio.Queue()
        self.options: dict[str, Any] = {
            "ttl": command.get("ttl", 0) / 1000,
            "interrupt": False,
            "on_lost": lambda _: say(command, "lost", True),
        }
        self.task = asyncio.create_task(report(command, "ended", getattr(self, command["do"])()))

    async def lock(self) -> None:
        timeout = self.command.get("limit", 0) / 1000 or None
        async with self.client.lock(self.name, timeout=timeout, **self.options) as lock:
            await self.work(lock)

    async def lead(self) -> None:
        async for term in self.client.election(self.name).lead(**self.options):
            async with term:
                await self.work(term)
                if term.held:
                    return

    async def work(self, lock: Lock) -> None:
        say(self.command, "acquired", lock.token)
        while (command := await self.inbox.get())["do"] != "finish":
            if command["do"] == "check":
                say(command, "held", lock.held)
            else:
                await report(command, "written", lock.kv.put(command["name"], command["value"]))

    async def watch(self) -> None:
        watch = self.client.watch(prefix=self.name, after=self.command.get("after"))
        async for changes in watch.revisions():
            if isinstance(changes[0], ringfence.State):
                say(self.command, "snapshot", len(changes[0].keys))
            else:
                say(self.command, "change", [changes[0].revision, len(changes)])


async def main() -> None:
    lines = asyncio.StreamReader(limit=1 << 20)
    protocol = asyncio.StreamReaderProtocol(lines)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    client, jobs = Client(timeout=60), {}
    async for line in lines:
        command = json.loads(line)
        match command["do"]:
            case "lock" | "lead" | "watch":
                jobs[command["id"]] = Job(client, command)
            case "cancel":
                jobs[command["id"]].task.cancel()
            case "close":
                await report(command, "closed", client.close())
            case "count":
                say(command, "threads", threading.active_count() + len(asyncio.all_tasks()) - 2)
            case _:
                jobs[command["id"]].inbox.put_nowait(command)


asyncio.run(main())
