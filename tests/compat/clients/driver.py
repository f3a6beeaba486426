"""The conformance suite's driver for the Python package. `drivers.py` describes its protocol."""

import asyncio
import itertools
import json
import os
import sys
import threading
from collections.abc import Awaitable
from contextlib import suppress
from typing import Any

import ringfence
from ringfence.aio import CampaignStatus, Client, Lock, Term

Command = dict[str, Any]
JOBS = {"lock", "lead", "watch", "once", "serve", "reenter", "deploy", "batch", "hang"}


class JobError(Exception):
    pass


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
    except (ringfence.RingfenceError, asyncio.CancelledError, JobError) as error:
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
        self.status = CampaignStatus()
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

    async def once(self) -> None:
        async def job(lock: Lock) -> None:
            with suppress(asyncio.CancelledError):
                await self.work(lock)

        skips = self.command.get("skip", False)
        ran = await self.client.once(self.name, job, ttl=self.options["ttl"], skip_if_busy=skips)
        say(self.command, "ran", ran)

    async def reenter(self) -> None:
        async with self.client.lock(self.name, shared=True, **self.options) as lock:
            await self.work(lock)
            async with self.client.lock(self.name, shared=True, **self.options):
                pass

    async def deploy(self) -> None:
        async def campaign(name: str) -> None:
            async for term in self.client.election(name).lead(ttl=self.options["ttl"]):
                async with term:
                    say(self.command, "acquired", term.token)
                    await term.sleep()

        async with self.client, asyncio.TaskGroup() as group:
            tasks = [group.create_task(campaign(self.name + end)) for end in ("", "-standby")]
            await self.inbox.get()
            for task in tasks:
                task.cancel()
        os._exit(0)  # As uvicorn does, it skips the exit handlers.

    async def serve(self) -> None:
        limit = self.command.get("limit", 0) / 1000 or self.options["ttl"]
        client = Client(timeout=limit) if self.command["value"] == "read" else self.client
        if "user" in self.command:
            client = Client(user=self.command["user"], password_file=self.command["password_file"])
        failures = itertools.count(1)
        policies: dict[str, Any] = {"continue": True, "twice": lambda _: next(failures) <= 2}
        keep_going = policies.get(self.command.get("on_error", ""), False)
        async for term in client.election(self.name).lead(
            ttl=self.options["ttl"],
            keep_going=keep_going,
            status=self.status,
            max_idle=self.command.get("idle", 0) / 1000 or None,
            interrupt=self.command["value"] not in ("sleep", "stall"),
        ):
            async with term:
                say(self.command, "acquired", term.token)
                try:
                    await self.step(client, term, self.command["value"], limit)
                finally:
                    say(self.command, "stopped", True)

    async def batch(self) -> None:
        with suppress(asyncio.CancelledError):
            async for term in self.client.election(self.name).lead(**self.options):
                async with term:
                    say(self.command, "acquired", term.token)
                    try:
                        await asyncio.Event().wait()
                    finally:
                        say(self.command, "stopping", True)
                        await self.inbox.get()
                        await term.kv.put(f"{self.name}-cursor", "saved")

    async def hang(self) -> None:
        async def job() -> None:
            max_hold = self.command["limit"] / 1000
            async with self.client.lock(self.name, max_hold=max_hold, **self.options) as lock:
                await self.work(lock)
                say(self.command, "working", True)
                threading.Event().wait()

        await asyncio.gather(job(), job())

    async def step(self, client: Client, term: Lock, step: str, ttl: float) -> None:
        async def job() -> None:
            say(self.command, "working", True)
            while step == "read":
                await client.kv.get("key")
                await asyncio.sleep(0.1)
            await asyncio.Event().wait()

        if step in ("abort", "crash", "sleep", "progress", "check", "stall", "persist"):
            return await self.unattended(client, term, step)
        if step == "fail":
            raise JobError("the job failed")
        if step == "return":
            return
        while step == "write":
            await term.kv.put(f"{self.name}-key", "")
            say(self.command, "working", True)
            await asyncio.sleep(0.1)
        if step == "swallow":
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
        if step == "read":
            await job()
        elif step == "guard":
            lock = await client.lock(f"{self.name}-job", ttl=ttl).acquire()
            say(self.command, "working", True)
            await lock.sleep()
        elif step == "once":
            await client.once(f"{self.name}-job", job, ttl=ttl)
        else:
            async with client.lock(f"{self.name}-job", ttl=ttl):
                await job()

    async def unattended(self, client: Client, term: Lock, step: str) -> None:
        if step == "abort":
            child = asyncio.create_task(asyncio.Event().wait())
            child.cancel()
            await child
        if step == "crash":
            raise BaseExceptionGroup("the job failed", [asyncio.CancelledError(), MemoryError()])
        while step == "persist":
            with suppress(ringfence.RingfenceError):
                await client.kv.get("key")
                say(self.command, "working", True)
            await term.sleep(5)
        say(self.command, "working", True)
        if step == "sleep":
            await term.sleep(3600)
        while term.held:
            if step != "stall":
                getattr(term, step)()
            await asyncio.sleep(0.1)
        await asyncio.Event().wait()

    async def work(self, lock: Lock) -> None:
        say(self.command, "acquired", lock.token)
        while (command := await self.inbox.get())["do"] != "finish":
            if command["do"] == "check":
                say(command, "held", lock.held)
            elif command["do"] == "proclaim" and isinstance(lock, Term):
                await report(command, "proclaimed", lock.proclaim(command["value"]))
            elif command["do"] == "fail":
                raise JobError("the job failed")
            else:
                await report(command, "written", lock.kv.put(command["name"], command["value"]))

    async def watch(self) -> None:
        watch = self.client.watch(prefix=self.name, after=self.command.get("after"))
        async for changes in watch.revisions():
            if isinstance(changes[0], ringfence.State):
                say(self.command, "snapshot", len(changes[0].keys))
            else:
                say(self.command, "change", [changes[0].revision, len(changes)])


async def write(client: Client, command: Command) -> None:
    if command["do"] == "delete":
        await report(command, "written", client.kv.delete(command["name"]))
    else:
        await report(command, "written", client.kv.put(command["name"], command["value"]))


async def main() -> None:
    lines = asyncio.StreamReader(limit=1 << 20)
    protocol = asyncio.StreamReaderProtocol(lines)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    client, jobs = Client(timeout=60), {}
    # The loop keeps only weak references to tasks.
    writes: set[asyncio.Task[None]] = set()
    async for line in lines:
        command = json.loads(line)
        match command["do"]:
            case action if action in JOBS:
                jobs[command["id"]] = Job(client, command)
            case "cancel":
                jobs[command["id"]].task.cancel()
            case "write" | "delete":
                writes.add(task := asyncio.create_task(write(client, command)))
                task.add_done_callback(writes.discard)
            case "holders":
                holders = await client.holders(command["name"])
                say(command, "holders", [[one.token, one.value.decode()] for one in holders])
            case "status":
                status = jobs[command["id"]].status
                last_error = status.last_error
                say(command, "status", [status.state, repr(last_error) if last_error else ""])
            case "close":
                await report(command, "closed", client.close())
            case "count":
                say(command, "threads", threading.active_count() + len(asyncio.all_tasks()) - 2)
            case _:
                jobs[command["id"]].inbox.put_nowait(command)


asyncio.run(main())
