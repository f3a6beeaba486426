"""Hold limits, sets of locks, and priorities. No lock is released under running work."""

import asyncio
import threading
import time

import pytest

import ringfence
import ringfence.aio
from support import LONG_TTL, claims, revoke, until


def test_a_hold_limit_interrupts_the_block_and_releases_after_it(client, name):
    with (
        pytest.raises(ringfence.LockLostError, match="longer than its limit"),
        client.lock(name, ttl=LONG_TTL, max_hold=0.2, interrupt=False) as lock,
    ):
        try:
            lock.sleep()
        finally:
            with pytest.raises(ringfence.WaitTimeoutError):
                client.lock(name, timeout=0.2).acquire()
    assert not claims(client, name)

    with pytest.raises(ringfence.LockLostError, match="longer than its limit"):
        client.once(name, lambda lock: threading.Event().wait(0.5) or lock.sleep(), max_hold=0.2)
    assert client.once(name, lambda: None, max_hold=LONG_TTL)


def test_the_history_shows_a_hold_limit_as_a_loss(client, cluster, name):
    with (
        pytest.raises(ringfence.LockLostError),
        client.lock(name, ttl=LONG_TTL, max_hold=0.2) as lock,
    ):
        lock.sleep()
    client.lock(name, ttl=LONG_TTL, max_hold=LONG_TTL).acquire().release()
    [history] = cluster.ask("lock", "history", name, "--lost")
    assert [hold["reason"] for hold in history["holds"]] == ["max-hold"]


def test_a_hung_holder_loses_its_lock_to_the_lease(client, name, python):
    holder = python("""
        import ringfence, time
        with ringfence.Client().lock(name, ttl=3, max_hold=1, interrupt=False):
            print("held")
            time.sleep(1800)
    """)
    holder.until("held")
    with client.lock(name):
        assert holder.process.poll() is None


def test_sets_in_opposite_orders_do_not_deadlock(client, name, pool):
    names = [f"{name}/{letter}" for letter in "abc"]

    def count(names):
        for _ in range(5):
            with client.lock_all(names, shared=[name + "s"], ttl=LONG_TTL) as locks:
                locks.kv.put(name, str(int(locks.kv.get(name) or 0) + 1))
                assert client.holders(names[1])[0].token == locks.token(names[1])

    for counted in [pool.submit(count, one) for one in [names, names[::-1], names[1:]]]:
        counted.result()
    assert client.kv.get(name) == b"15"


def test_a_set_that_loses_one_lock_keeps_the_others_until_its_block_ends(cluster, client, name):
    first, second = name + "a", name + "b"
    with client.session(ttl=LONG_TTL) as session:
        for source in [client, session]:
            with (
                pytest.raises(ringfence.LockLostError, match="released by force"),
                source.lock_all(iter([first, second]), interrupt=False) as locks,
            ):
                kv = locks.kv
                revoke(cluster, second, locks.token(second))
                with pytest.raises(ringfence.LockLostError):
                    kv.put(name, "late")
                with pytest.raises(ringfence.WaitTimeoutError):
                    client.lock(first, timeout=0.2).acquire()
            until(lambda: not claims(client, first))
    assert client.kv.get(name) is None


def test_a_bad_set_takes_nothing(client, name):
    for names, options, error in [
        (name, {}, TypeError),
        ([name, 7], {}, TypeError),
        ([name], {"shared": True}, TypeError),
        ([], {}, ValueError),
        ([name, name], {}, ValueError),
        ([name], {"shared": [name]}, ValueError),
        ([name, ""], {}, ValueError),
        ([name, *map(str, range(32))], {}, ValueError),
        ([name], {"max_hold": 0}, ValueError),
    ]:
        with pytest.raises(error):
            client.lock_all(names, ttl=LONG_TTL, **options).acquire()
    with client.lock(name + "b"), pytest.raises(ringfence.LockHeldError):
        client.lock_all([name, name + "b"], ttl=LONG_TTL, timeout=0).acquire()
    until(lambda: not claims(client, name))
    with client.lock_all([name]) as locks, pytest.raises(KeyError, match="isn't one of"):
        locks.token("other")
    with pytest.raises(ringfence.InvalidArgumentError, match="0 to 65535"):
        next(client.election(name).lead(priority=65536))


def test_a_leader_yields_only_after_its_block(client, name, pool):
    election, events = client.election(name), []

    def better():
        for term in election.lead("better", priority=2, ttl=LONG_TTL):
            with term:
                return events.append("better leads")

    for term in election.lead("worse", priority=1, yield_after=0.1, ttl=LONG_TTL):
        if events:
            break
        with term:
            try:
                pool.submit(better)
                # `term.sleep()` could raise first, and the interruption would then end the cleanup.
                while True:
                    time.sleep(0.01)
            finally:
                threading.Event().wait(0.2)
                events.append(election.leader().value)
    assert events == [b"worse", "better leads"]


def test_asyncio(cluster, name):
    async def lead(election, events, value, **options):
        async for term in election.lead(value, ttl=LONG_TTL, **options):
            async with term:
                try:
                    await events.put(f"{value} leads")
                    await asyncio.sleep(LONG_TTL)
                finally:
                    await events.put((await election.leader()).value)

    async def main():
        async with ringfence.aio.Client(timeout=LONG_TTL) as client:
            with pytest.raises(ringfence.LockLostError, match="longer than its limit"):
                async with client.lock_all([name, name + "b"], ttl=LONG_TTL, max_hold=0.2):
                    await asyncio.sleep(LONG_TTL)
            assert not await client.holders(name)

            election, events = client.election(name), asyncio.Queue()
            tasks = [asyncio.create_task(lead(election, events, "a", priority=1, yield_after=0.1))]
            assert await events.get() == "a leads"
            tasks.append(asyncio.create_task(lead(election, events, "b", priority=2)))
            assert [await events.get(), await events.get()] == [b"a", "b leads"]
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)

    asyncio.run(main())


@pytest.mark.parametrize("way", ["sleep", "held", "interruption", "asyncio"])
def test_a_leader_that_hands_over_can_save_its_work(client, name, pool, way):
    options = {"priority": 1, "yield_after": 0.1, "ttl": LONG_TTL}

    def worse():
        for term in client.election(name).lead(**options):
            with term:
                try:
                    term.kv.put(name, "begun")
                    while way != "held" or term.held:
                        (term if way == "sleep" else time).sleep(0.01)
                finally:
                    time.sleep(0.2)
                    term.kv.put(name, str(term.token))
            return

    async def worse_task():
        async for term in ringfence.aio.Client().election(name).lead(**options):
            async with term:
                try:
                    await term.kv.put(name, "begun")
                    await term.sleep()
                finally:
                    await asyncio.sleep(0.2)
                    await term.kv.put(name, str(term.token))
            return

    leader = pool.submit(asyncio.run, worse_task()) if way == "asyncio" else pool.submit(worse)
    until(lambda: client.kv.get(name))
    for term in client.election(name).lead(priority=2):
        assert int(term.kv.get(name)) < term.token
        break
    leader.result()


def test_once_that_skips_does_not_wait_out_an_outage(ringfence_server):
    client = ringfence.Client(ringfence_server.endpoint, timeout=1)
    with client, ringfence_server.outage(), pytest.raises(ringfence.UnavailableError):
        client.once("run", pytest.fail, skip_if_busy=True)
