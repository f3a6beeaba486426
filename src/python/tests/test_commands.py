"""A loss ends the commands that a block has started, however it has started them, and no others."""

import contextlib
import multiprocessing
import os
import pickle
import signal
import subprocess
import sys
import time

import pytest

import ringfence
from ringfence import LockLostError
from support import LONG_TTL, SCRIPT, is_script_running, revoke, succeeds, until

THREADS = """
import os, ringfence, subprocess, threading, time
from os import system
def work():
    try:
        with ringfence.Client().lock(name, ttl=1800) as lock:
            print("token", lock.token)
            {start}
            print("went on")
    except ringfence.LockLostError:
        print("lost")
{call}
"""
TASKS = """
import asyncio, ringfence.aio, subprocess, uvloop
async def work():
    try:
        async with ringfence.aio.Client().lock(name, ttl=1800) as lock:
            print("token", lock.token)
            {start}
            await lock.sleep()
    except ringfence.LockLostError:
        print("lost")
{call}
"""
GEVENT = "from gevent import monkey; monkey.patch_all()" + THREADS
SHELL = "await (await asyncio.create_subprocess_shell(script)).wait()"
WAYS = {
    "system": (THREADS, "os.system(script)", "work()"),
    "imported-system": (THREADS, "system(script)", "threading.Thread(target=work).start()"),
    "popen": (THREADS, "os.popen(script).read()", "work()"),
    "wait": (THREADS, "subprocess.Popen(script, shell=True).wait()", "work()"),
    "with": (THREADS, "with subprocess.Popen(script, shell=True): lock.sleep()", "work()"),
    "spawn": (THREADS, "os.posix_spawnp('sh', ['sh', '-c', script], {}); lock.sleep()", "work()"),
    "gevent": (GEVENT, "subprocess.check_output(script, shell=True)", "work()"),
    "gevent-loop": (GEVENT, "while True: subprocess.run(script, shell=True)", "work()"),
    "asyncio": (TASKS, SHELL, "asyncio.run(work())"),
    "uvloop": (TASKS, SHELL, "uvloop.run(work())"),
    "task": (
        TASKS,
        "await asyncio.to_thread(subprocess.run, script, shell=True)",
        "asyncio.run(work())",
    ),
    "blocked-loop": (TASKS, "subprocess.run(script, shell=True)", "asyncio.run(work())"),
}


@pytest.mark.parametrize("way", WAYS)
def test_a_loss_ends_a_command(cluster, name, python, tmp_path, way):
    frame, start, call = WAYS[way]
    program = python(f"script = {SCRIPT!r}\n" + frame.format(start=start, call=call))
    until((tmp_path / "began").exists)
    revoke(cluster, name, program.until("token"))
    succeeds(program)
    assert "lost" in program.said() and "went on" not in program.said()
    until(lambda: not is_script_running(tmp_path))


def sleeper():
    return subprocess.Popen(["sleep", str(LONG_TTL)])


def test_a_loss_spares_other_processes_and_a_clean_up(cluster, client, name, pool):
    with client.lock(name, ttl=LONG_TTL):
        spared = [sleeper()]
    worker = multiprocessing.get_context("fork").Process(target=time.sleep, args=[LONG_TTL])
    try:
        with pytest.raises(LockLostError), client.lock(name, ttl=LONG_TTL) as lock:
            with client.lock(f"{name}-inner", ttl=LONG_TTL):
                doomed = sleeper()
            with ringfence.unfenced():
                spared.append(sleeper())
            spared.append(pool.submit(sleeper).result())
            worker.start()
            try:
                pool.submit(revoke, cluster, name, lock.token)
                time.sleep(LONG_TTL)
            finally:
                clean_up = subprocess.run(["sleep", "0.3"])
        assert (doomed.wait(), clean_up.returncode) == (-signal.SIGKILL, 0)
    finally:
        # Only a process that is still alive can end by this signal.
        for process in [worker, *spared]:
            os.kill(process.pid, signal.SIGUSR1)
        worker.join()
    assert {worker.exitcode, *(process.wait() for process in spared)} == {-signal.SIGUSR1}


def test_without_interruption_a_loss_leaves_commands_to_the_block(cluster, client, name):
    with pytest.raises(LockLostError), client.lock(name, ttl=LONG_TTL, interrupt=False) as lock:
        process = sleeper()
        revoke(cluster, name, lock.token)
        lock.sleep()
    process.terminate()
    assert process.wait() == -signal.SIGTERM


@pytest.mark.parametrize("command", ["true", "exit 3", "kill $$", b'test "$MARKED" = yes'])
def test_os_system_returns_the_same_status_in_a_block(client, name, command):
    os.putenv("MARKED", "yes")
    with contextlib.ExitStack() as cleanups:
        cleanups.callback(os.unsetenv, "MARKED")
        outside = os.system(command)
        with client.lock(name, ttl=LONG_TTL):
            assert os.system(command) == outside


def test_a_pool_can_take_the_wrapped_functions(client, name):
    with client.lock(name, ttl=LONG_TTL):
        pass
    for function in os.system, os.posix_spawn, os.posix_spawnp:
        assert pickle.loads(pickle.dumps(function)) is function


# In the outer namespace, whose /proc the program sees, process 501 is a child of process 500.
OUTER_NAMESPACE = """
echo 499 >/proc/sys/kernel/ns_last_pid
sh -c 'sleep 1800; :' &
until [ -e /proc/501 ]; do :; done
unshare --pid --fork "$@"
"""
BESIDE_A_BYSTANDER = """
import pathlib, ringfence, signal, subprocess, sys
def start(pid):
    pathlib.Path("/proc/sys/kernel/ns_last_pid").write_text(str(pid - 1))
    process = subprocess.Popen(["sleep", "1800"])
    assert process.pid == pid
    return process
bystander = start(501)
try:
    with ringfence.Client().lock(sys.argv[1], ttl=1800) as lock:
        command = start(500)
        print("token", lock.token)
        lock.sleep()
except ringfence.LockLostError:
    bystander.terminate()
assert (command.wait(), bystander.wait()) == (-signal.SIGKILL, -signal.SIGTERM)
"""


def test_a_loss_trusts_no_other_namespaces_table_of_processes(cluster, name, start):
    unshare = ["unshare", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"]
    inner = [sys.executable, "-c", BESIDE_A_BYSTANDER, name]
    program = start(*unshare, "sh", "-c", OUTER_NAMESPACE, "sh", *inner)
    revoke(cluster, name, program.until("token"))
    succeeds(program)
