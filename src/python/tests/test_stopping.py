"""No lock is released while its work may still run, and a leader always stops or resumes."""

import asyncio
import logging
import queue
import threading
import time
import weakref
from contextlib import suppress

import pytest

import ringfence
from ringfence import LockLostError, aio
from support import LONG_TTL, SHORT_GRACE, claims, revoke, succeeds, until


@pytest.mark.parametrize("closed", ["client", "session"])
def test_a_close_releases_only_after_the_block(client, name, pool, closed):
    other, lost, may_end = ringfence.Client(), threading.Event(), threading.Event()
    session = other.session(ttl=LONG_TTL).open()
    inside = threading.Event()

    def work():
        with session.lock(name, interrupt=False, on_lost=lambda _: lost.set()):
            inside.set()
            may_end.wait()

    working = pool.submit(work)
    try:
        inside.wait()
        (other if closed == "client" else session).close()
        lost.wait()
        assert claims(client, name)
    finally:
        may_end.set()
    assert isinstance(working.exception(), LockLostError)
    until(lambda: not claims(client, name))


def test_a_close_releases_an_idle_lock_at_once(client, name):
    with ringfence.Client() as other:
        other.lock(name, ttl=LONG_TTL).acquire()
    assert not claims(client, name)


def test_an_exit_warns_a_thread_and_leaves_it_its_lock(client, name, python):
    program = python(f"""
        import atexit, threading
        inside, lost = threading.Event(), threading.Event()
        atexit.register(lambda: print("warned", lost.wait()))
        import ringfence
        def work():
            lock = ringfence.Client().lock
            with lock(name, ttl={LONG_TTL}, interrupt=False, on_lost=lambda _: lost.set()):
                inside.set()
                threading.Event().wait()
        threading.Thread(target=work, daemon=True).start()
        inside.wait()
    """)
    assert (program.ended(), program.said()) == (0, ["warned True"])
    assert claims(client, name)


def test_exit_handlers_may_run_after_the_threads_locals_are_gone(client, name, python):
    program = python(f"""
        import atexit, ctypes, ringfence
        ringfence.Client().lock(name, ttl={LONG_TTL}).acquire()
        libc = ctypes.PyDLL(None)
        kind = ctypes.PYFUNCTYPE(None, ctypes.c_int, ctypes.c_void_p)
        handler = kind(lambda *_: atexit._run_exitfuncs())
        libc.on_exit(handler, None)  # As uWSGI does.
        libc.exit(0)
    """)
    assert (program.ended(), program.said()) == (0, [])
    until(lambda: not claims(client, name))


@pytest.mark.parametrize("interrupt", [True, False])
def test_an_exit_wins_over_a_loss_in_a_finally(cluster, client, name, interrupt):
    with pytest.raises(SystemExit, match="3"):
        for term in client.election(name).lead(interrupt=interrupt):
            with term:
                try:
                    raise SystemExit(3)
                finally:
                    revoke(cluster, name, term.token)
                    term.sleep()
            pytest.fail("the candidate campaigns on")


@pytest.mark.parametrize("interrupt", [True, False])
def test_a_cancellation_wins_over_a_loss_in_a_finally(cluster, name, interrupt):
    async def lead():
        async for term in aio.Client().election(name).lead(interrupt=interrupt):
            async with term:
                try:
                    asyncio.current_task().cancel()
                    await term.sleep()
                finally:
                    revoke(cluster, name, term.token)
                    await term.kv.put(name, "stopped")
            pytest.fail("the candidate campaigns on")

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(lead())


def test_any_error_after_a_loss_ends_only_the_term(cluster, client, name, caplog):
    with pytest.raises(KeyError, match="held"):
        for number, term in enumerate(client.election(name).lead(interrupt=False)):
            with term:
                if number == 0:
                    revoke(cluster, name, term.token)
                raise KeyError("held" if number else "lost")
    assert "KeyError: 'lost'" in caplog.text


def test_interruptions_leave_no_mutex_of_the_standard_library_locked(client, name, pool, tmp_path):
    jobs, log = queue.Queue(), logging.Logger("busy")
    log.addHandler(handler := logging.FileHandler(tmp_path / "log"))
    for number in range(40):
        session, inside = client.session().open(), []
        closed = pool.submit(lambda s=session, i=inside: (until(lambda: i), s.close()))
        with pytest.raises(LockLostError), session.lock(name):
            inside.append(True)
            while True:
                jobs.put(1)
                jobs.get()
                if number % 2:
                    log.warning("busy")
        closed.result()
        assert not jobs.mutex.locked()
        assert pool.submit(lambda: handler.lock.acquire(False) and not handler.release()).result()
    handler.close()


def test_an_interruption_that_python_ignores_is_repeated(cluster, client, name, pool):
    def callback(_):
        pool.submit(revoke, cluster, name, lock.token)
        while True:
            time.sleep(0.01)

    went_on, garbage = [], {"only the block refers to this"}
    reference = weakref.ref(garbage, callback)
    with pytest.raises(LockLostError), client.lock(name) as lock:
        del garbage
        for _ in range(2000):
            time.sleep(0.01)
        went_on.append(True)
    assert reference() is None
    assert not went_on


def test_a_swallowed_interruption_is_repeated_but_spares_the_clean_up(
    cluster, client, name, pool, grace
):
    grace(SHORT_GRACE)
    cleaned = []
    with pytest.raises(LockLostError), client.lock(name, ttl=LONG_TTL) as lock:
        try:
            with suppress(BaseException):
                pool.submit(revoke, cluster, name, lock.token)
                while True:
                    time.sleep(0.01)
            while True:
                time.sleep(0.01)
        finally:
            time.sleep(0.3)
            cleaned.append(True)
    assert cleaned


def test_a_thread_that_only_waits_in_the_standard_library_is_interrupted(cluster, client, name):
    never = threading.Event()
    with pytest.raises(LockLostError), client.lock(name) as lock:
        threading.Thread(target=revoke, args=[cluster, name, lock.token]).start()
        while True:
            never.wait(0.05)


def test_every_signal_reaches_the_caller(cluster, name, python):
    program = python("""
        import random, ringfence, signal, sys, threading
        client, lost, swallowed = ringfence.Client(), threading.Event(), []
        sys.unraisablehook = swallowed.append
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        random.seed(1)
        for _ in range(1000):
            try:
                signal.setitimer(signal.ITIMER_REAL, 0.0002 + random.random() / 500)
                while not swallowed:
                    client.kv.txn(when=[ringfence.version(name, "==", 1)])
            except KeyboardInterrupt:
                pass
        assert not swallowed, swallowed[0].exc_value
        ringfence._engine.process().monitor("an unknown operation", {}, lambda _: sys.exit())
        token = client.lock(name, on_lost=lambda _: lost.set()).acquire().token
        # One write, because the other thread logs to the same pipe just now.
        sys.stdout.write(f"\\ntoken {token}\\n")
        lost.wait()
    """)
    revoke(cluster, name, program.until("token"))
    succeeds(program)


def test_gevent_may_be_patched_in_late_and_greenlets_share_a_socket(cluster, name, python):
    program = python("""
        import ringfence
        client = ringfence.Client()
        from gevent import monkey; monkey.patch_all()
        import gevent, os, time
        descriptors = lambda: len(os.listdir("/proc/self/fd"))
        losses = []
        report = lambda loss: (time.sleep(0.01), losses.append(loss))
        try:
            with client.lock(name, on_lost=report) as lock:
                before = descriptors()
                sleepers = [gevent.spawn(lock.sleep) for _ in range(100)]
                gevent.sleep(0)
                assert descriptors() < before + 20
                gevent.killall(sleepers)
                print("token", lock.token)
                lock.sleep()
        except ringfence.LockLostError:
            while not losses:
                time.sleep(0.01)
    """)
    revoke(cluster, name, program.until("token"))
    succeeds(program)


def test_once_counts_only_a_job_that_ran_to_its_end(cluster, client, name, start):
    def generator():
        yield

    async def asynchronous_generator():
        yield

    async def swallows_its_cancellation():
        asyncio.current_task().cancel()
        with pytest.raises(asyncio.CancelledError):
            await asyncio.Event().wait()

    for job in [generator, asynchronous_generator]:
        with pytest.raises(TypeError, match="generator"):
            client.once(name, job)
        with pytest.raises(TypeError, match="generator"):
            asyncio.run(aio.Client().once(name, job))
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(aio.Client().once(name, swallows_its_cancellation))
    script = "trap 'exit 0' TERM; echo began; while sleep 0.1; do :; done"
    command = start(*cluster.tool("once", name, "--", "sh", "-c", script))
    command.until("began")
    command.process.terminate()
    assert command.ended() == 143
    assert client.once(name, lambda: None)


def test_under_gevent_a_signal_ends_a_wait_also_in_a_forked_child(cluster, name, python):
    program = python("""
        from gevent import monkey; monkey.patch_all()
        import gevent, os, ringfence, signal
        client = ringfence.Client()
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        def interrupt_calls():
            for number in range(1, 100):
                try:
                    signal.setitimer(signal.ITIMER_REAL, number / 20_000)
                    while True:
                        client.kv.get(name)
                except KeyboardInterrupt:
                    client.kv.get(name)
        interrupt_calls()
        if os.fork() == 0:
            client.kv.put(name, "child")
            os._exit(0)
        assert os.wait()[1] == 0 and client.kv.get(name) == b"child"
    """)
    succeeds(program)


def test_a_collection_during_an_interruption_does_not_deadlock(python):
    program = python("""
        import gc, ringfence, sys, threading, time
        def litter(event, _):
            if event in ("sys._current_frames", "sys._current_exceptions"):
                gc.collect(0)
                gc.set_threshold(1000)
                cycle = [threading.local()]
                cycle.append(cycle)
                gc.set_threshold(1)
        sys.addaudithook(litter)
        try:
            with ringfence.Client().lock(name, ttl=1800, max_hold=0.5):
                while True:
                    time.sleep(0.2)
        except ringfence.LockLostError:
            pass
    """)
    succeeds(program)
