"""The decorator, the list of holders, and the warning about nested locks."""

import asyncio
import contextlib
from datetime import UTC, datetime

import pytest

import ringfence
import ringfence.aio
from support import LONG_TTL, claims, until

NESTED = "while it holds it"


def test_each_call_of_a_decorated_function_takes_the_lock(client, name):
    @client.lock(name, ttl=LONG_TTL, owner="job", value="note")
    def job(extra):
        """Its text."""
        return client.holders(name), extra

    ([first], extra), ([second], _) = job(1), job(extra=2)
    assert (first.owner, first.value, first.shared, extra) == ("job", b"note", False, 1)
    assert first.token < second.token and first.since <= datetime.now(UTC)
    assert client.holders(name) == [] and job.__doc__ == "Its text."


def test_a_decorator_refuses_work_that_would_run_after_the_release(client, name):
    async def coroutine():
        return await other.holders(name)

    def generator():
        yield

    other = ringfence.aio.Client(timeout=LONG_TTL)
    assert len(asyncio.run(other.lock(name)(coroutine)())) == 1
    for lock, function, message in [
        (client.lock(name), coroutine, "ringfence.aio.Client"),
        (client.lock(name), generator, "generator"),
        (client.lock(name), contextlib.contextmanager(generator), "generator"),
        (other.lock(name), lambda: None, "ringfence.Client"),
    ]:
        with pytest.raises(TypeError, match=message):
            lock(function)
    with pytest.raises(TypeError, match="aio"):
        client.lock(name)(lambda: coroutine())()


def test_a_thread_that_waits_for_its_own_lock_is_warned(client, name, pool, caplog):
    def wait():
        with pytest.raises(ringfence.WaitTimeoutError):
            client.lock(name, timeout=0.05).acquire()

    with client.lock(name, shared=True), client.lock(name, shared=True):
        pool.submit(wait).result()
        assert NESTED not in caplog.text
    with client.session() as session, session.lock(name):
        assert NESTED not in caplog.text
        wait()
        assert NESTED in caplog.text


@pytest.mark.parametrize("kind", ["shared", "set", "semaphore"])
def test_a_nested_shared_lock_warns_when_it_queues(client, name, pool, caplog, kind):
    options = {"permits": 1} if kind == "semaphore" else {"shared": True}

    def nest():
        with client.lock(name, ttl=LONG_TTL, **options):
            if kind != "semaphore":
                pool.submit(client.lock(name, ttl=LONG_TTL).acquire)
                until(lambda: len(claims(client, name)) == 2)
            if kind == "set":
                client.lock_all([name + "b"], shared=[name]).acquire()
            else:
                client.lock(name, **options).acquire()

    pool.submit(nest)
    until(lambda: NESTED in caplog.text)


def test_a_task_that_waits_for_its_own_lock_is_warned(cluster, name, caplog):
    async def main():
        async def wait():
            with pytest.raises(ringfence.WaitTimeoutError):
                await client.lock(name, timeout=0.05).acquire()

        async with ringfence.aio.Client(timeout=LONG_TTL) as client, client.lock(name):
            await asyncio.create_task(wait())
            assert NESTED not in caplog.text
            await wait()
            assert NESTED in caplog.text

    asyncio.run(main())


def test_the_function_for_a_name_may_have_defaults_and_take_other_keywords(client, name):
    def ship(request, order, **options):
        return client.holders(f"{name}/7")

    assert client.lock(lambda order, prefix=name: f"{prefix}/{order}")(ship)("request", 7)
    assert client.lock(lambda order, **_: f"{name}/{order}")(ship)("request", 7)
    assert client.lock(lambda request, **rest: f"{name}/{rest['order']}")(ship)("request", 7)
    assert client.lock(lambda shop: f"{name}/{shop}")(ship)("request", 1, shop=7)


def test_a_decorator_takes_names_from_the_arguments(client, name, caplog):
    def held():
        return sorted(entry.key.split(b"/")[1] for entry in client.kv.list(name))

    class Orders:
        @client.lock(lambda order: f"{name}/{order}")
        def ship(self, express, order="default"):
            return held()

        @client.lock(lambda one: f"{name}/{one}")
        @staticmethod
        def static(order):
            return held()

        @client.lock_all(lambda _, *orders: (f"{name}/{order}" for order in orders))
        @classmethod
        def merge(cls, *orders):
            return held()

        @ringfence.aio.Client(timeout=LONG_TTL).lock(lambda order: f"{name}/{order}")
        async def later(self, order):
            return held()

    orders = Orders()
    assert (
        orders.ship(True, 7)
        == orders.ship(order=7, express=True)
        == orders.static(order=7)
        == [b"7"]
    )
    assert orders.ship(False) == [b"default"] and orders.merge(1, 2) == [b"1", b"2"]
    assert asyncio.run(orders.later(8)) == [b"8"]
    client.lock("orders/{order}")(lambda order: None)
    assert "one lock for all calls" in caplog.text
