"""Ringfence's own outage and loss errors end a term. Other errors end the campaign."""

import asyncio
import time

import pytest

import ringfence
import ringfence.aio
from support import LONG_TTL, revoke, succeeds, until
from testbed import PATIENCE_S


def test_an_outage_or_a_nested_loss_ends_only_the_term(ringfence_server, caplog):
    client = ringfence_server.client()

    def loses(lock):
        ringfence_server.lose(lock)
        lock.sleep()

    def reads_in_an_outage():
        with ringfence_server.outage():
            ringfence.Client(ringfence_server.endpoint, timeout=0.1).kv.get("key")

    def loses_a_lock():
        with client.lock("job", ttl=LONG_TTL) as lock:
            loses(lock)

    jobs = [reads_in_an_outage, loses_a_lock, lambda: client.once("job", loses, ttl=LONG_TTL)]
    for term in client.election("boss").lead(ttl=LONG_TTL):
        with term:
            if not jobs:
                break
            jobs.pop()()
            pytest.fail("the job succeeded")
    assert caplog.text.count("an outage or a loss ended a term") == 3


def test_a_loss_in_a_task_group_ends_only_the_term(ringfence_server):
    client, tokens = ringfence_server.aio_client(), []

    async def job():
        async with client.lock("job", ttl=LONG_TTL) as lock:
            ringfence_server.lose(lock)

    async def lead():
        async for term in client.election("boss").lead(ttl=LONG_TTL):
            async with term, asyncio.TaskGroup() as group:
                tokens.append(term.token)
                if len(tokens) == 2:
                    break
                group.create_task(job())

    asyncio.run(lead())
    assert tokens[0] < tokens[1]


@pytest.mark.parametrize(
    "error",
    [
        ConnectionError(),
        ringfence.LockHeldError(),
        ringfence.WaitTimeoutError(),
        ringfence.RefusedError(),
        ExceptionGroup("", [ringfence.UnavailableError(), KeyError()]),
    ],
)
def test_other_errors_reach_the_caller(client, name, error):
    terms = client.election(name).lead(ttl=LONG_TTL)
    with pytest.raises(type(error)), next(terms):
        raise error


def test_an_exit_wins_over_an_outage_in_a_finally(client, name):
    terms = client.election(name).lead(ttl=LONG_TTL)
    with pytest.raises(SystemExit), next(terms):
        try:
            raise SystemExit
        finally:
            raise ringfence.UnavailableError


def test_a_loss_that_would_end_every_term_reaches_the_caller(cluster, client, name):
    outer = client.lock(name + "-outer", ttl=LONG_TTL).acquire()
    revoke(cluster, name + "-outer", outer.token)
    terms = client.election(name).lead(ttl=LONG_TTL)
    with next(terms):
        outer.sleep()
    with pytest.raises(ringfence.LockLostError), next(terms):
        outer.sleep()


def test_a_block_that_ends_at_once_causes_a_pause_and_a_warning(client, name, caplog):
    starts = []
    for term in client.election(name).lead(ttl=LONG_TTL):
        with term:
            starts.append(time.monotonic())
        if len(starts) == 3:
            break
    # A slow machine only makes the pauses longer.
    assert starts[2] - starts[0] >= 0.2
    until(lambda: "returned at once" in caplog.text)


def test_a_refused_login_ends_only_the_term(client, name):
    refusal = ringfence.RefusedError("the token has expired")
    refusal.code = "UNIDENTIFIED"
    terms = client.election(name).lead(ttl=LONG_TTL)
    with next(terms):
        raise refusal
    with next(terms) as term:
        assert term.held


def test_a_candidate_that_keeps_going_logs_each_error(client, name, caplog):
    errors = [SystemExit(), ConnectionError("the database is down")]
    terms = client.election(name).lead(ttl=LONG_TTL, keep_going=True)
    with next(terms):
        raise errors.pop()
    with pytest.raises(SystemExit), next(terms):
        raise errors.pop()
    assert "ConnectionError: the database is down" in caplog.text


def test_the_program_decides_for_each_of_its_errors(cluster, name):
    errors, asked = [KeyError(), ringfence.UnavailableError(), ConnectionError()], []

    def decide(error):
        asked.append(type(error))
        return isinstance(error, ConnectionError)

    async def lead():
        async with ringfence.aio.Client(timeout=PATIENCE_S) as client:
            async for term in client.election(name).lead(ttl=LONG_TTL, keep_going=decide):
                async with term:
                    raise errors.pop()

    with pytest.raises(KeyError):
        asyncio.run(lead())
    assert asked == [ConnectionError, KeyError]


@pytest.mark.parametrize("keep_going", [OSError, (OSError,), "no", None])
def test_keep_going_takes_a_boolean_or_a_function(client, name, keep_going):
    with pytest.raises(TypeError, match="keep_going"):
        next(client.election(name).lead(keep_going=keep_going))


def test_a_last_save_that_fails_reaches_the_caller(client, name):
    terms = client.election(name).lead(ttl=LONG_TTL, keep_going=True)
    with pytest.raises(ConnectionError), next(terms):
        try:
            raise SystemExit
        finally:
            raise ConnectionError

    async def lead():
        async with ringfence.aio.Client(timeout=PATIENCE_S) as client:
            async for term in client.election(name).lead(ttl=LONG_TTL, keep_going=True):
                async with term:
                    asyncio.current_task().cancel()
                    try:
                        await term.sleep()
                    finally:
                        raise ConnectionError

    with pytest.raises(ConnectionError):
        asyncio.run(lead())


def test_a_forked_child_goes_on_campaigning(python):
    code = """
        import os, ringfence

        terms = ringfence.Client(timeout=600).election(name).lead(ttl=600)
        with next(terms):
            pass
        if os.fork():
            raise SystemExit(os.waitstatus_to_exitcode(os.wait()[1]))
        with next(terms) as term:
            term.check()
    """
    succeeds(python(code))


async def await_a_cancelled_child():
    child = asyncio.create_task(asyncio.Event().wait())
    child.cancel()
    await child


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_cancelled_child_ends_only_the_term(ringfence_server, caplog, is_lost):
    client, tokens = ringfence_server.aio_client(), []

    async def lead():
        terms = client.election("boss").lead(ttl=LONG_TTL, keep_going=True, interrupt=False)
        async for term in terms:
            async with term:
                tokens.append(term.token)
                if len(tokens) == 2:
                    asyncio.current_task().cancel()
                elif is_lost:
                    ringfence_server.lose(term)
                await await_a_cancelled_child()

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(lead())
    assert len(tokens) == 2
    assert "an error ended a term" in caplog.text
    assert "'boss'" in caplog.text


def test_a_cancellation_in_an_inner_loop_ends_only_the_term(client, name):
    errors = []

    def keep_going(error):
        errors.append(error)
        return True

    terms = client.election(name).lead(ttl=LONG_TTL, keep_going=keep_going)
    with next(terms):
        asyncio.run(await_a_cancelled_child())
    assert isinstance(errors[0].__cause__, asyncio.CancelledError)


def test_a_cancelled_child_that_ends_the_campaign_is_logged(ringfence_server, caplog):
    async def lead():
        async for term in ringfence_server.aio_client().election("boss").lead(ttl=LONG_TTL):
            async with term:
                await await_a_cancelled_child()

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(lead())
    assert "the campaign for 'boss' has ended: CancelledError" in caplog.text
