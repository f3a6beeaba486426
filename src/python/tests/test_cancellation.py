"""A lost task stops and finishes its clean-up, and the program's own cancellation wins.

asyncio differs between versions, so run this with each PYTHON_VERSION after a change.
"""

import asyncio
import sys
from contextlib import aclosing, asynccontextmanager, suppress

import pytest
import uvloop

from ringfence import aio
from ringfence.testing import Server
from support import LONG_TTL
from testbed import PATIENCE_S

# Seconds in which the package would repeat a cancellation several times.
CLEAN_UP = 0.2


@pytest.fixture(scope="module")
def server():
    with Server() as server:
        yield server


@pytest.fixture
def campaign(server, name):
    """Loses the first term during `work(lose)`. Returns the task once all tasks have ended."""

    async def lead(work, options):
        async with aclosing(client.election(name).lead(ttl=LONG_TTL, **options)) as terms:
            async with await anext(terms) as term:
                await work(lambda: asyncio.get_running_loop().call_soon(server.lose, term))
            assert asyncio.current_task().cancelling() == 0
            assert asyncio.current_task().cancel.__self__ is asyncio.current_task()
            async with await anext(terms):
                return "leads again"

    def campaign(work, new_loop=asyncio.new_event_loop, **options):
        # `asyncio.run` would wait for ever for a task that swallows cancellations.
        loop = new_loop()
        try:
            task = loop.create_task(lead(work, options))
            while tasks := asyncio.all_tasks(loop):
                _, working = loop.run_until_complete(asyncio.wait(tasks, timeout=PATIENCE_S))
                assert not working
            return task
        finally:
            loop.close()

    client = server.aio_client()
    return campaign


async def forever():
    await asyncio.Event().wait()


async def swallows():
    for _ in range(3):
        with suppress(asyncio.CancelledError):
            await forever()
    await forever()


async def calls_under_wait_for():
    async def quick():
        pass

    while True:
        await asyncio.wait_for(quick(), LONG_TTL)
        if sys.version_info >= (3, 12):  # There, that call doesn't yield to the loop.
            await asyncio.sleep(0)


async def keeps_the_exception():
    try:
        await forever()
    except asyncio.CancelledError as error:
        kept = error
    await forever()
    return kept


async def fails():
    raise ConnectionError


async def handles_a_failed_group():
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(fails())
    except* ConnectionError:
        pass


async def in_group(job):
    async with asyncio.TaskGroup() as group:
        group.create_task(job)


async def in_group_with_gather(job):
    async def gather():
        await asyncio.gather(forever(), job)

    async with asyncio.TaskGroup() as group:
        group.create_task(gather())
        await forever()


async def in_generator(job):
    async def generator():
        yield await job

    await anext(generator(), None)


PLACES = {
    "block": lambda job: job,
    "task": asyncio.create_task,
    "gather": lambda job: asyncio.gather(forever(), job),
    "wait_for": lambda job: asyncio.wait_for(job, LONG_TTL),
    "group": in_group,
    "deep": in_group_with_gather,
    "generator": in_generator,
}


@pytest.mark.parametrize(
    ("job", "place", "loop"),
    [
        *[(swallows, place, asyncio) for place in PLACES],
        (calls_under_wait_for, "block", asyncio),
        (calls_under_wait_for, "group", uvloop),
        (keeps_the_exception, "block", asyncio),
    ],
)
def test_work_that_swallows_a_cancellation_stops_and_cleans_up(campaign, job, place, loop):
    cleaned = []

    async def work(lose):
        try:
            lose()
            await job()
        finally:
            await asyncio.wait_for(asyncio.sleep(CLEAN_UP), LONG_TTL)
            cleaned.append(True)

    task = campaign(lambda lose: PLACES[place](work(lose)), loop.new_event_loop)
    assert (task.result(), cleaned) == ("leads again", [True])


def test_a_rollback_finishes_after_an_error_has_replaced_the_cancellation(campaign):
    cleaned = []

    @asynccontextmanager
    async def transaction():
        try:
            yield
        except ExceptionGroup:
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(0)  # From Python 3.13 on, the group itself cancels again.
            await asyncio.sleep(CLEAN_UP)
            cleaned.append(True)
            raise

    async def child(lose):
        try:
            lose()
            await forever()
        finally:
            await fails()

    async def work(lose):
        async with transaction():
            await in_group(child(lose))

    assert (campaign(work).result(), cleaned) == ("leads again", [True])


def test_without_interrupt_nothing_is_cancelled(campaign):
    ended = []

    async def work(lose):
        lose()
        await asyncio.sleep(0)
        await asyncio.sleep(CLEAN_UP)
        ended.append(True)

    assert (campaign(work, interrupt=False).result(), ended) == ("leads again", [True])


def test_a_hand_over_cancels_once_until_a_loss_follows(campaign, server, name):
    saved = []

    async def better():
        async with aclosing(server.aio_client().election(name).lead(priority=2)) as terms:
            await anext(terms)

    async def work(lose):
        successor = asyncio.create_task(better())
        with suppress(asyncio.CancelledError):
            await forever()
        await asyncio.sleep(CLEAN_UP)
        saved.append(not successor.done())
        lose()
        await forever()

    assert (campaign(work, priority=1, yield_after=0.1).result(), saved) == ("leads again", [True])


def test_a_failed_task_group_ends_no_campaign_and_repeats_no_job(campaign, server, name):
    runs = []

    async def work(lose):
        for _ in range(2):
            runs.append(await server.aio_client().once(name + "-job", handles_a_failed_group))
        await handles_a_failed_group()
        lose()
        await forever()

    assert (campaign(work).result(), runs) == ("leads again", [True, False])


@pytest.mark.parametrize("when", ["before", "merged", "swallowed", "after"])
def test_the_programs_cancellation_wins(campaign, when):
    tasks = []

    async def work(lose):
        tasks.append(asyncio.current_task())
        await handles_a_failed_group()
        first, second = (tasks[0].cancel, lose) if when == "before" else (lose, tasks[0].cancel)
        try:
            first()
            await forever()
        except asyncio.CancelledError:
            if when == "merged":
                raise
            if when != "swallowed":
                second()
                await forever()

    on_lost = (lambda _: tasks[0].cancel()) if when in ("merged", "swallowed") else None
    assert campaign(work, on_lost=on_lost).cancelled()


def test_the_programs_cancellation_wins_over_an_outage_in_a_finally(campaign):
    async def work(_):
        try:
            asyncio.current_task().cancel()
            await forever()
        finally:
            raise aio.UnavailableError("no member answers")

    assert campaign(work).cancelled()
