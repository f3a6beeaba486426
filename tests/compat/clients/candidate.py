"""A candidate of `election.py`, in Python. Only the package's cancellation ends its work."""

import asyncio
import os
import signal
import sys
import time
from functools import partial

import psycopg

import ringfence
from ringfence.aio import Client, Lock


class JobError(Exception):
    pass


def say(*words: object) -> None:
    os.write(1, f"{' '.join(map(str, words))}\n".encode())


def micros() -> int:
    return time.time_ns() // 1000


def step(what: str, lock: Lock, *words: object) -> None:
    before = micros()
    if lock.held:
        say(*words, before, micros())
    if os.path.exists(os.environ["FAILING"]):
        raise JobError(f"the {what} failed")


async def work(term: Lock) -> None:
    token = term.token
    async with await psycopg.AsyncConnection.connect(sys.argv[1]) as connection:
        while True:
            step("work", term, "leads", token)
            if term.held:
                async with term.fenced(connection, "postgres") as db:
                    await db.execute(f"INSERT INTO ledger (token) VALUES ({token})")
            # In Python 3.11, `wait_for` can swallow a cancellation.
            await asyncio.wait_for(asyncio.sleep(0.02), 600)


async def serve(client: Client, term: Lock) -> None:
    token = term.token
    try:
        async with client.lock("python-chore", ttl=3):
            await work(term)
    finally:
        if not term.held:
            say("lost", token)


async def lead(client: Client) -> None:
    async for term in client.election("boss").lead("python", ttl=int(os.environ["TERM_TTL_S"])):
        try:
            async with term:
                await serve(client, term)
        except (JobError, psycopg.Error) as error:
            say("failed:", error)
            await asyncio.sleep(0.5)


async def job(period: int, lock: Lock) -> None:
    token = lock.token
    for _ in range(10):
        step("job", lock, "runs", period, token)
        await asyncio.sleep(0.1)


async def schedule(client: Client) -> None:
    while True:
        period = int(time.time()) // 2
        try:
            ran = await client.once(f"period/{period}", partial(job, period), ttl=3)
            say("done", period, str(ran).lower(), micros())
        except (JobError, ringfence.RingfenceError) as error:
            say("failed:", error)
        await asyncio.sleep(0.5)


async def main() -> None:
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with Client() as client, asyncio.TaskGroup() as group:
        tasks = {group.create_task(lead(client)), group.create_task(schedule(client))}
        await stop.wait()
        while tasks:  # `wait_for` can swallow this cancellation too.
            for task in tasks:
                task.cancel()
            _, tasks = await asyncio.wait(tasks, timeout=5)


asyncio.run(main())
