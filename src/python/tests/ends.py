"""Ends a job in one of the ways of tests/data/jobs/ends.tsv."""

import asyncio
import signal
import sys

import ringfence
from ringfence import aio

language, name, kind, end = sys.argv[1:]
options = {"ttl": 1800, "max_hold": 3 if end == "held too long" else None}


class Crash(BaseException):
    pass


def begin(lock):
    """Returns True if the job must wait for its end."""
    print("token", lock.token)
    if end == "error":
        raise OSError("the database is down")
    if end == "crash":
        raise Crash
    if end in ("terminated", "interrupted"):
        # A job that swallows SIGTERM has failed all the same.
        try:
            signal.raise_signal(signal.SIGTERM if end == "terminated" else signal.SIGINT)
        except KeyboardInterrupt:
            if end == "interrupted":
                raise
        return False
    if end == "cancelled":
        asyncio.current_task().cancel()
    return end != "returns"


def in_thread(client):
    def work(lock):
        if begin(lock):
            lock.sleep()

    if kind == "once":
        client.once(name, work, **options)
    elif kind == "block":
        with client.lock(name, **options) as lock:
            work(lock)
    else:
        for term in client.election(name).lead(yield_after=0.1, **options):
            with term:
                work(term)
            break


async def in_task(client):
    async def work(lock):
        if begin(lock):
            await asyncio.Event().wait()

    if kind == "once":
        await client.once(name, work, **options)
    elif kind == "block":
        async with client.lock(name, **options) as lock:
            await work(lock)
    else:
        async for term in client.election(name).lead(yield_after=0.1, **options):
            async with term:
                await work(term)
            break


signal.signal(signal.SIGINT, signal.default_int_handler)
if language == "threads":
    in_thread(ringfence.Client())
else:
    asyncio.run(in_task(aio.Client()))
