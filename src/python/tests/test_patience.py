"""When a swallowed interruption is repeated: the rule on a made-up clock, and real threads."""

import asyncio
import socket
import time
from contextlib import ExitStack, suppress

import pytest

from ringfence import LockLostError
from ringfence._native import Interrupted
from ringfence._patience import Patience
from support import CLEAN_UP, LONG_TTL, SHORT_GRACE, repetitions, revoke, until


def schedule(arrivals, errors=lambda now: []):
    """The seconds of one minute at which repetitions come."""
    patience, sent = Patience(), []
    for now in range(60):
        while patience.is_over(now, arrivals(now, sent), errors(now)):
            patience.back_off()
            sent.append(now)
    return sent


def at_once(now, sent):
    return 1 + len(sent)


def test_the_first_repetition_comes_after_two_seconds_and_the_others_ever_later():
    assert schedule(at_once) == [2, 6, 14, 30]


def test_a_recognised_clean_up_uses_none_of_the_time():
    assert schedule(at_once, lambda now: [Interrupted()] if now < 50 else []) == [52, 56]


def test_handling_one_timeout_after_another_is_no_clean_up():
    def timeout(_):
        error = TimeoutError()
        error.__cause__ = asyncio.CancelledError()
        return [error, error.__cause__]

    assert schedule(at_once, timeout)[:1] == [3]


def test_the_time_begins_when_the_interruption_arrives():
    def after_a_blocking_call(now, sent):
        return 0 if now < 29 else 1 + sum(one >= 29 for one in sent)

    assert schedule(after_a_blocking_call) == [2, 6, 14, 31, 35, 43, 59]


def forever():
    while True:
        time.sleep(0.01)


@pytest.fixture
def lose(cluster, name, pool):
    return lambda lock: pool.submit(revoke, cluster, name, lock.token)


@pytest.mark.parametrize("form", ["lock", "term", "once"])
def test_clean_ups_after_a_caught_interruption_finish(client, name, lose, grace, form):
    grace(LONG_TTL)
    cleaned = []

    def flush(what):
        time.sleep(CLEAN_UP)
        cleaned.append(what)

    def work(lock):
        with ExitStack() as stack:
            stack.callback(flush, "stack")
            try:
                lose(lock)
                forever()
            except Interrupted:
                pass
            finally:
                flush("finally")

    if form == "lock":
        with pytest.raises(LockLostError), client.lock(name, ttl=LONG_TTL) as lock:
            work(lock)
    elif form == "term":
        terms = client.election(name).lead(ttl=LONG_TTL)
        with next(terms) as term:
            work(term)
    else:
        with pytest.raises(LockLostError):
            client.once(name, work, ttl=LONG_TTL)
    assert cleaned == ["finally", "stack"]


def test_a_thread_gets_its_time_after_a_blocking_call(client, name, lose, grace, caplog, pool):
    grace(SHORT_GRACE)
    cleaned = []
    sender, receiver = socket.socketpair()

    def lose_during_the_call():
        with receiver:
            receiver.recv(1)
            lose(lock)
            until(lambda: repetitions(caplog))
            grace(LONG_TTL)

    def work():
        with sender, pytest.raises(LockLostError), lock:
            with suppress(Interrupted):
                sender.send(bytes(1 << 24))  # Blocks until the receiver closes.
                forever()
            time.sleep(2 * CLEAN_UP)
            cleaned.append(True)

    lock = client.lock(name, ttl=LONG_TTL)
    # In the main thread, the loss would end the call.
    worker = pool.submit(work)
    lose_during_the_call()
    worker.result()
    assert cleaned


def test_a_thread_that_pauses_in_an_except_stops_with_a_warning(client, name, lose, grace, caplog):
    grace(SHORT_GRACE)
    with pytest.raises(LockLostError), client.lock(name, ttl=LONG_TTL) as lock:
        with suppress(Interrupted):
            lose(lock)
            forever()
        while True:
            try:
                raise ConnectionError
            except ConnectionError:
                time.sleep(CLEAN_UP)
    until(lambda: "in test_a_thread_that_pauses" in caplog.text)
