"""A loss ends blocking calls and commands, and leaves the program's own signals alone."""

import fcntl
import os
import queue
import signal
import socket
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.request import urlopen

import pytest

from ringfence import LockLostError
from support import LONG_TTL, SCRIPT, revoke, succeeds, until
from testbed import PATIENCE_S, is_listening, reserve_port


def receive():
    silent, receiver = socket.socketpair()
    with silent, receiver:
        receiver.recv(1)


def until_blocked(thread):
    """Waits until the thread sleeps in the kernel, and has stopped waking for the GIL."""
    status = Path(f"/proc/self/task/{thread}/status")

    def is_still():
        before = status.read_text().split("voluntary_ctxt_switches")[1:]
        time.sleep(0.1)
        return status.read_text().split("voluntary_ctxt_switches")[1:] == before

    until(is_still)


@pytest.fixture
def lose_in(cluster, client, name, pool):
    def lose(token):
        until_blocked(os.getpid())
        revoke(cluster, name, token)

    def lose_in(call):
        with pytest.raises(LockLostError), client.lock(name, ttl=LONG_TTL) as lock:
            pool.submit(lose, lock.token)
            call()

    return lose_in


@pytest.mark.parametrize("call", [lambda: time.sleep(LONG_TTL), receive, queue.Queue().get])
def test_a_loss_ends_a_blocking_call_of_the_main_thread(lose_in, call):
    lose_in(call)
    assert signal.getsignal(signal.SIGURG) is signal.SIG_DFL


def test_an_inner_block_leaves_the_signal_to_the_outer_one(lose_in, client, name):
    def work():
        with client.lock(f"{name}-inner", ttl=LONG_TTL):
            pass
        time.sleep(LONG_TTL)

    lose_in(work)


@pytest.mark.parametrize("thread", ["main", "other"])
@pytest.mark.parametrize(
    ("run", "options"),
    [("run", {}), ("run", {"timeout": LONG_TTL}), ("call", {}), ("check_output", {})],
)
def test_a_loss_kills_a_command_with_its_descendants(
    cluster, client, name, pool, tmp_path, thread, run, options
):
    went_on = []

    def lose(token):
        until((tmp_path / "began").exists)
        revoke(cluster, name, token)

    def work():
        with pytest.raises(LockLostError), client.lock(name, ttl=LONG_TTL) as lock:
            pool.submit(lose, lock.token)
            getattr(subprocess, run)(SCRIPT, shell=True, cwd=tmp_path, **options)
            went_on.append(True)

    work() if thread == "main" else pool.submit(work).result()
    with (tmp_path / "alive").open() as alive:
        fcntl.flock(alive, fcntl.LOCK_EX)
    assert not went_on


def test_under_gevent_a_loss_kills_a_command(cluster, name, python, tmp_path):
    program = python(f"""
        from gevent import monkey; monkey.patch_all()
        import ringfence, subprocess
        try:
            with ringfence.Client().lock(name, ttl={LONG_TTL}) as lock:
                print("token", lock.token)
                subprocess.run({SCRIPT!r}, shell=True, check=True)
        except ringfence.LockLostError:
            pass
    """)
    until((tmp_path / "began").exists)
    revoke(cluster, name, program.until("token"))
    succeeds(program)
    with (tmp_path / "alive").open() as alive:
        fcntl.flock(alive, fcntl.LOCK_EX)


def test_a_hand_over_lets_a_command_run_until_the_loss(cluster, client, name, pool, tmp_path):
    told = []

    def succeed():
        for term in client.election(name).lead(priority=1, ttl=LONG_TTL):
            with term:
                return

    def hand_over_and_lose(token):
        until((tmp_path / "began").exists)
        successor = pool.submit(succeed)
        until(lambda: told)
        (tmp_path / "go").touch()
        until((tmp_path / "went-on").exists)
        revoke(cluster, name, token)
        successor.result()

    script = f"touch began; until [ -e go ]; do sleep 0.1; done; touch went-on; sleep {LONG_TTL}"
    terms = client.election(name).lead(ttl=LONG_TTL, yield_after=0.1, on_lost=told.append)
    with next(terms) as term:
        helper = pool.submit(hand_over_and_lose, term.token)
        subprocess.run(script, shell=True, cwd=tmp_path)
    helper.result()


def test_the_programs_handler_is_neither_replaced_nor_called(cluster, name, python):
    # pytest has imported readline, which handles the second candidate.
    program = python(f"""
        import ringfence, signal, time
        calls = []
        signal.signal(signal.SIGURG, lambda *_: calls.append(True))
        try:
            with ringfence.Client().lock(name, ttl={LONG_TTL}) as lock:
                signal.raise_signal(signal.SIGURG)
                print("token", lock.token)
                time.sleep({LONG_TTL})
        except ringfence.LockLostError:
            signal.raise_signal(signal.SIGURG)
        assert len(calls) == 2
    """)
    revoke(cluster, name, program.until("token"))
    succeeds(program)


def test_a_handler_from_inside_the_block_stays(client, name):
    with client.lock(name, ttl=LONG_TTL):
        signal.signal(signal.SIGURG, signal.default_int_handler)
    assert signal.signal(signal.SIGURG, signal.SIG_DFL) is signal.default_int_handler


@pytest.mark.parametrize("patch", ["monkey.patch_all()", "pass"])
def test_a_handler_of_gevent_keeps_working(cluster, name, python, patch):
    program = python(f"""
        from gevent import monkey; {patch}
        import gevent, gevent.queue, os, ringfence, signal
        calls = gevent.queue.Queue()
        gevent.signal_handler(signal.SIGURG, calls.put, "called")
        def check_handler():
            os.kill(os.getpid(), signal.SIGURG)
            calls.get(timeout={PATIENCE_S})
        try:
            with ringfence.Client().lock(name, ttl={LONG_TTL}) as lock:
                check_handler()
                print("token", lock.token)
                lock.sleep()
        except ringfence.LockLostError:
            check_handler()
        assert calls.empty()
    """)
    revoke(cluster, name, program.until("token"))
    succeeds(program)


UWSGI_APPLICATION = """
import os, time, ringfence
client = ringfence.Client()
def handled():
    return next(line for line in open("/proc/self/status") if line.startswith("SigCgt"))
def application(environ, respond):
    client.kv.get("any")
    before = handled()
    try:
        with client.lock(environ["PATH_INFO"][1:], ttl=1800) as lock:
            os.write(1, f"\\ntoken {lock.token}\\n".encode())
            time.sleep(1800)
    except ringfence.LockLostError:
        respond("200 OK", [])
        return [b"same handlers" if handled() == before else b"other handlers"]
"""


@pytest.mark.skipif(sys.version_info >= (3, 15), reason="uWSGI has no wheel for this Python")
def test_under_uwsgi_a_loss_ends_a_call_and_the_servers_signals_work(
    cluster, name, start, pool, tmp_path
):
    (tmp_path / "application.py").write_text(UWSGI_APPLICATION)
    with ExitStack() as cleanups:
        port = reserve_port(cleanups)
        options = f"--master --die-on-term --need-app --http-socket 127.0.0.1:{port}".split()
        uwsgi = Path(sys.executable).with_name("pyuwsgi")
        server = start(uwsgi, *options, "--wsgi-file", "application.py")
        until(lambda: is_listening(port))
        request = pool.submit(urlopen, f"http://127.0.0.1:{port}/{name}", timeout=PATIENCE_S)
        revoke(cluster, name, server.until("token"))
        with request.result() as answer:
            assert answer.read() == b"same handlers"
        server.process.terminate()
        succeeds(server)
