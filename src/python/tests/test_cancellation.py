"""A lost task stops and finishes its clean-up, and the program's own cancellation wins.

asyncio differs between versions, so run this with each PYTHON_VERSION after a change.
"""

import asyncio
import sys
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress

import anyio
import pytest
import uvloop

from ringfence import aio
from ringfence.testing import Server
from support import CLEAN_UP, LONG_TTL, SHORT_GRACE, repetitions
from testbed import PATIENCE_S


@pytest.fixture(autouse=True)
def short_grace(grace):
    grace(SHORT_GRACE)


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


async def pauses_after_timeouts():
    with suppress(asyncio.CancelledError):
        await forever()
    while True:
        try:
            await asyncio.wait_for(forever(), 0)
        except TimeoutError:
            await asyncio.sleep(CLEAN_UP)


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


async def in_anyio_group(job):
    async with anyio.create_task_group():
        await job


async def in_stopped_child(job):
    child = asyncio.create_task(job)
    try:
        await forever()
    finally:
        child.cancel()
        await child


PLACES = {
    "block": lambda job: job,
    "task": asyncio.create_task,
    "gather": lambda job: asyncio.gather(forever(), job),
    "wait_for": lambda job: asyncio.wait_for(job, LONG_TTL),
    "group": in_group,
    "deep": in_group_with_gather,
    "generator": in_generator,
    "anyio": in_anyio_group,
    "child": in_stopped_child,
}


@pytest.mark.parametrize(
    ("job", "place", "loop"),
    [
        *[(swallows, place, asyncio) for place in PLACES],
        (calls_under_wait_for, "block", asyncio),
        (calls_under_wait_for, "group", uvloop),
        (pauses_after_timeouts, "block", asyncio),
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


@pytest.mark.parametrize("place", PLACES)
def test_clean_ups_after_a_caught_cancellation_finish(campaign, grace, caplog, place):
    grace(LONG_TTL)
    cleaned = []

    async def flush(what):
        await asyncio.sleep(CLEAN_UP)
        cleaned.append(what)

    async def work(lose):
        async with AsyncExitStack() as stack:
            stack.push_async_callback(flush, "stack")
            try:
                lose()
                await forever()
            except asyncio.CancelledError:
                pass
            finally:
                await flush("finally")

    task = campaign(lambda lose: PLACES[place](work(lose)))
    assert (task.result(), cleaned) == ("leads again", ["finally", "stack"])
    assert not repetitions(caplog)


@pytest.mark.parametrize("pause_in", ["block", "task", "gather", "wait_for", "group"])
def test_repetitions_back_off_and_warn(campaign, caplog, name, pause_in):
    async def stubborn(lose):
        lose()
        for _ in range(4):
            with suppress(BaseException):
                await PLACES[pause_in](forever())

    assert campaign(stubborn).result() == "leads again"
    assert repetitions(caplog)[:3] == [SHORT_GRACE, 2 * SHORT_GRACE, 4 * SHORT_GRACE]
    assert name in caplog.messages[-1] and "in stubborn" in caplog.messages[-1]


def quick_future():
    future = asyncio.Future()
    asyncio.get_running_loop().call_soon(lambda: future.done() or future.set_result(None))
    return future


async def pass_turns(turns):
    for _ in range(turns):
        await asyncio.sleep(0)


@pytest.mark.parametrize("turns", [None, 0, 1, 2])
def test_one_repetition_ends_a_loop_of_quick_calls(campaign, grace, caplog, turns):
    async def work(lose):
        with suppress(asyncio.CancelledError):
            lose()
            await forever()
        await pass_turns(2)
        grace(LONG_TTL)  # Only the first repetition is still early.
        while True:
            call = quick_future() if turns is None else asyncio.create_task(pass_turns(turns))
            await asyncio.wait_for(call, LONG_TTL)

    assert (campaign(work).result(), repetitions(caplog)) == ("leads again", [SHORT_GRACE])


def test_two_lost_locks_do_not_cut_the_clean_up_after_a_repetition(campaign, server, name, grace):
    cleaned, losses = [], []

    async def work(lose):
        inner = server.aio_client().lock(name + "-inner", ttl=LONG_TTL, on_lost=losses.append)
        async with inner:
            lose()
            server.lose(inner)
            while len(losses) < 2:
                with suppress(asyncio.CancelledError):
                    await forever()
            with suppress(asyncio.CancelledError):
                await forever()
            grace(LONG_TTL)
            await asyncio.sleep(CLEAN_UP)
            cleaned.append(True)

    assert (campaign(work, on_lost=losses.append).result(), cleaned) == ("leads again", [True])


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
