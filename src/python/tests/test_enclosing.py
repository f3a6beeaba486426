"""The locks of the enclosing blocks fence the client's writes, and no other writes."""

import asyncio
import contextvars
import os
from contextlib import contextmanager

import pytest

import ringfence
from ringfence import LockLostError, absent, aio, get, holds, put
from ringfence.testing import Server
from support import LONG_TTL, revoke, succeeds

QUIET = {"ttl": LONG_TTL, "interrupt": False}


@pytest.fixture
def server():
    with Server() as server:
        yield server


@pytest.fixture
def own(server):
    return server.client()


@contextmanager
def lost(server, lock):
    """Runs a block whose lock is lost."""
    has_ended = False
    with pytest.raises(LockLostError), lock:
        server.lose(lock)
        yield lock
        has_ended = True
    assert has_ended


def refuses_writes(kv):
    for write in [
        lambda: kv.put("key", "late"),
        lambda: kv.delete("key"),
        lambda: kv.delete(prefix="k"),
        lambda: kv.txn(when=[absent("key")], otherwise=[put("key", "otherwise")]),
    ]:
        with pytest.raises(LockLostError, match=r"was lost.*Nothing was written.*`unfenced`"):
            write()
    assert kv.get("key") == kv.txn(then=[get("key")]).results[0] == b"held"


@pytest.mark.parametrize("kind", ["lock", "set", "term", "once", "decorator", "outer"])
def test_a_former_holder_writes_nothing(server, own, kind):
    session, done = own.session(ttl=LONG_TTL).open(), []
    other_spelling = ringfence.Client(server.endpoint.replace("127.0.0.1", "localhost"))

    def work():
        own.kv.put("key", "first")
        assert not own.kv.txn(when=[absent("key")], otherwise=[put("key", "held")])
        # The cluster refuses these, or the client does if it has noticed the loss by then.
        server.lose("a")
        for writer in [own, session, server.client(), other_spelling]:
            refuses_writes(writer.kv)
        with ringfence.unfenced():
            done.append(own.kv.put("note", "lost"))
        refuses_writes(own.kv)

    def in_blocks(*locks):
        with locks[0]:
            in_blocks(*locks[1:]) if locks[1:] else work()

    def lead():
        terms = own.election("a").lead(**QUIET)
        with next(terms) as term:
            work()
        term.check()

    with other_spelling, pytest.raises(LockLostError):
        {
            "lock": lambda: in_blocks(own.lock("a", **QUIET)),
            "set": lambda: in_blocks(own.lock_all(["b"], shared=["a"], **QUIET)),
            "term": lead,
            "once": lambda: own.once("a", work, **QUIET),
            "decorator": own.lock("a", **QUIET)(work),
            "outer": lambda: in_blocks(own.lock("a", **QUIET), own.lock("b", **QUIET)),
        }[kind]()
    assert done
    own.kv.put("key", "outside")


def test_the_cluster_refuses_a_holder_that_has_not_noticed_its_loss(server, own):
    """Some writes are always in flight when the lock is released by force."""

    async def main():
        client = server.aio_client()
        async with client.lock("a", **QUIET) as lock:
            token = lock.token

            async def write():
                while True:
                    await client.kv.txn(when=[holds("a", token)], otherwise=[put("late", "")])

            writers = asyncio.gather(*(write() for _ in range(8)), return_exceptions=True)
            await asyncio.to_thread(server.lose, "a")
            await writers

    with pytest.raises(LockLostError):
        asyncio.run(main())
    assert own.kv.get("late") is None


def test_other_threads_processes_and_clusters_write_as_before(server, own, client, name, pool):
    with lost(server, own.lock("a", **QUIET)):
        pool.submit(own.kv.put, "thread", "").result()
        client.kv.put(name, "another cluster")
        if (child := os.fork()) == 0:
            try:
                own.kv.put("child", "")
            finally:
                os._exit(0)
        os.waitpid(child, 0)
    assert [entry.key for entry in own.kv.list("", claims=False)] == [b"child", b"thread"]


def test_an_inherited_fence_ends_at_a_release_and_stays_after_a_loss(server):
    client = server.aio_client()

    async def write_after(event):
        await event.wait()
        await client.kv.put("key", "task")

    async def main():
        is_over = asyncio.Event()
        beside = asyncio.create_task(write_after(is_over))
        async with client.lock("a", **QUIET):
            after_release = asyncio.create_task(write_after(is_over))
        with pytest.raises(LockLostError):
            async with client.lock("a", **QUIET) as lock:
                after_loss = asyncio.create_task(write_after(is_over))
                with aio.unfenced():
                    exempt = asyncio.create_task(write_after(is_over))
                server.lose(lock)
        is_over.set()
        await asyncio.gather(beside, after_release, exempt)
        with pytest.raises(LockLostError):
            await after_loss

    asyncio.run(main())


def test_a_release_fails_no_write_of_a_task(server):
    client = server.aio_client()

    async def write():
        for _ in range(4):
            await client.kv.put("key", "task")

    async def main():
        for _ in range(20):
            async with client.lock("a", **QUIET):
                writers = asyncio.gather(write(), write(), write())
                await asyncio.sleep(0)
            await writers

    asyncio.run(main())


def test_only_the_same_lock_replaces_a_lost_one(server, own):
    with lost(server, own.lock("a", **QUIET)):
        inherited = contextvars.copy_context()

    def write(name):
        with own.lock(name, **QUIET):
            own.kv.put("key", name)

    with pytest.raises(LockLostError):
        inherited.run(write, "b")
    inherited.run(write, "a")


def test_a_block_that_ends_in_another_context_leaves_no_fence(server, own):
    lock = own.lock("a", **QUIET).__enter__()
    server.lose(lock)
    with pytest.raises(LockLostError):
        contextvars.Context().run(lock.__exit__, None, None, None)
    own.kv.put("key", "outside")


def test_a_decorated_function_finds_its_lock(server, own):
    @own.lock("inner", **QUIET)
    def token():
        return ringfence.current_lock().token, own.holders("inner")[0].token

    @server.aio_client().lock("task", **QUIET)
    async def task_token():
        return aio.current_lock().token, own.holders("task")[0].token

    with own.lock("outer", **QUIET) as outer:
        for found, wanted in [token(), asyncio.run(task_token())]:
            assert found == wanted
        assert ringfence.current_lock() is outer
    with pytest.raises(RuntimeError, match="lock's block"):
        ringfence.current_lock()


def test_under_gevent_only_the_blocks_greenlets_are_fenced(cluster, client, name, python):
    program = python(f"""
        from gevent import monkey; monkey.patch_all()
        import concurrent.futures, gevent, gevent.event, ringfence
        client, is_lost = ringfence.Client(), gevent.event.Event()
        pool = concurrent.futures.ThreadPoolExecutor(1)
        def write(who):
            is_lost.wait()
            try:
                client.kv.put(name + ":" + who, "")
            except ringfence.LockLostError:
                print("refused", who)
        @client.lock(name, ttl={LONG_TTL}, on_lost=lambda _: is_lost.set())
        def work():
            pool.submit(int).result()
            print("token", ringfence.current_lock().token)
            gevent.spawn(write, "child").get()
            write("function")
        beside = gevent.spawn(write, "beside")
        gevent.joinall([gevent.spawn(work), beside])
        pool.submit(write, "pool").result()
    """)
    revoke(cluster, name, program.until("token"))
    succeeds(program)
    assert {"refused child", "refused function"} <= set(program.said())
    written = [entry.key.decode() for entry in client.kv.list(f"{name}:")]
    assert written == [f"{name}:beside", f"{name}:pool"]
