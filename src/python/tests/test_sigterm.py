"""SIGTERM unwinds a block and ends its commands, unless the program handles that signal itself."""

import signal

import pytest

from support import LONG_TTL, SCRIPT, claims, is_script_running, succeeds, until

THREADS = """
import os, ringfence, subprocess, threading, time
def work():
    with ringfence.Client().lock(name, ttl=1800) as lock:
        try:
            {start}
        finally:
            if lock.held:
                lock.kv.put(name, "saved")
try:
    {call}
except BaseException:
    time.sleep(1800)
"""
TASKS = """
import asyncio, ringfence.aio, subprocess, uvloop
async def work():
    async with ringfence.aio.Client().lock(name, ttl=1800) as lock:
        try:
            {start}
        finally:
            await lock.kv.put(name, "saved")
{call}
"""
GEVENT = "from gevent import monkey, spawn; monkey.patch_all()" + THREADS
RUN = "subprocess.run(script, shell=True)"
SHELL = "await (await asyncio.create_subprocess_shell(script)).wait()"
WAYS = {
    "run": (THREADS, RUN, "work()"),
    "system": (THREADS, "os.system(script)", "work()"),
    "thread": (THREADS, RUN, "threading.Thread(target=work).start()"),
    "gevent": (GEVENT, RUN, "work()"),
    "greenlet": (GEVENT, RUN, "spawn(work); time.sleep(1800)"),
    "asyncio": (TASKS, SHELL, "asyncio.run(work())"),
    "uvloop": (TASKS, SHELL, "uvloop.run(work())"),
    "blocked-loop": (TASKS, RUN, "asyncio.run(work())"),
}


@pytest.mark.parametrize("way", WAYS)
def test_it_ends_the_commands_the_lock_and_the_process(client, name, python, tmp_path, way):
    frame, start, call = WAYS[way]
    program = python(f"script = {SCRIPT!r}\n" + frame.format(start=start, call=call))
    until((tmp_path / "began").exists)
    program.process.terminate()
    until(lambda: not claims(client, name))
    assert not is_script_running(tmp_path)
    assert program.ended() == -signal.SIGTERM
    assert client.kv.get(name) == (None if way == "thread" else b"saved")


@pytest.mark.parametrize(
    ("trap", "grace"), [("sleep 0.2; touch cleaned; exit", LONG_TTL), ("", 0.2)]
)
def test_a_command_gets_term_and_then_kill(name, python, tmp_path, trap, grace):
    script = f"trap '{trap}' TERM; {SCRIPT}"
    program = python(f"""
        import ringfence, subprocess
        ringfence._termination._COMMAND_GRACE = {grace}
        with ringfence.Client().lock(name, ttl={LONG_TTL}):
            subprocess.run({script!r}, shell=True)
    """)
    until((tmp_path / "began").exists)
    program.process.terminate()
    assert program.ended() == -signal.SIGTERM
    until(lambda: not is_script_running(tmp_path))
    assert (tmp_path / "cleaned").exists() == bool(trap)


def test_a_later_one_ends_a_block_that_has_swallowed_the_first(name, python):
    program = python(f"""
        import ringfence, time
        with ringfence.Client().lock(name, ttl={LONG_TTL}):
            while True:
                try:
                    print("working")
                    time.sleep({LONG_TTL})
                except BaseException:
                    print("swallowed")
    """)
    program.until("working")
    until(lambda: program.process.terminate() or program.process.poll(), pause=0.3)
    assert program.ended() == -signal.SIGTERM


@pytest.mark.parametrize(
    "install",
    [
        "signal.signal(signal.SIGTERM, lambda *_: None)",
        "signal.signal(signal.SIGTERM, signal.SIG_IGN)",
        # As with uWSGI's handler, Python still reports the default.
        "libc.signal(signal.SIGTERM, libc.getpid)",
    ],
)
@pytest.mark.parametrize("when", ["before", "inside"])
@pytest.mark.parametrize("thread", ["main", "other"])
def test_the_programs_own_handler_keeps_working(name, python, install, when, thread):
    program = python(f"""
        import concurrent.futures, ctypes, os, ringfence, signal
        libc, pool = ctypes.CDLL(None), concurrent.futures.ThreadPoolExecutor(1)
        def call(work, *given):
            return work(*given) if {thread!r} == "main" else pool.submit(work, *given).result()
        lock = ringfence.Client().lock(name, ttl={LONG_TTL})
        if {when!r} == "before":
            {install}
        call(lock.__enter__)
        if {when!r} == "inside":
            {install}
        signal.raise_signal(signal.SIGTERM)
        lock.kv.put(name, "still held")
        call(lock.__exit__, None, None, None)
        signal.raise_signal(signal.SIGTERM)
    """)
    succeeds(program)


def test_a_forked_child_and_the_code_after_the_block_have_the_default(name, python):
    program = python(f"""
        import concurrent.futures, multiprocessing, os, ringfence, signal, time
        from ringfence._native import signal_action
        def has_default():
            actions = {{signal_action(signal.SIGTERM), signal.getsignal(signal.SIGTERM)}}
            return actions == {{signal.SIG_DFL}}
        def start(target):
            child = multiprocessing.get_context("fork").Process(target=target)
            child.start()
            return child
        def work():
            with ringfence.Client().lock(name, ttl={LONG_TTL}):
                assert not has_default()
                (child := start(lambda: os._exit(not has_default()))).join()
                assert child.exitcode == 0
                # The signal may arrive before the child has run any Python code.
                for _ in range(10):
                    (child := start(lambda: time.sleep({LONG_TTL}))).terminate()
                    child.join()
                    assert child.exitcode == -signal.SIGTERM
            assert has_default()
        work()
        concurrent.futures.ThreadPoolExecutor(1).submit(work).result()
    """)
    succeeds(program)
