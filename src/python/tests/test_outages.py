"""Waits, leaders and cleanups in outages, and random mixes of signals, exits and outages."""

import os
import random
import signal
from itertools import groupby

import pytest

import ringfence
from support import BINARIES, HAS_NODE, LONG_TTL, NODE_APPLICATION, claims, succeeds, until


@pytest.fixture
def lone(new_cluster):
    with new_cluster("--nodes", "1") as cluster:
        yield cluster


def connect(cluster, **options):
    return ringfence.Client(cluster.environment["RINGFENCE_ENDPOINTS"], **options)


def test_waits_writes_and_cleanups_outlast_the_clients_timeout(lone, pool):
    with connect(lone, timeout=2) as client, connect(lone, timeout=LONG_TTL) as patient:
        held, dropped = (client.lock(name, ttl=LONG_TTL).acquire() for name in ["held", "dropped"])
        lone.control("kill", "1")
        calls = [
            lambda: client.lock("new").acquire(),
            lambda: next(client.watch(prefix="config/")),
            lambda: client.once("run", lambda: None),
            lambda: held.kv.put("key", "once"),
            dropped.release,
        ]
        waits = [pool.submit(call) for call in calls]
        for call in [
            lambda: client.lock("short", timeout=1.5).acquire(),
            lambda: client.once("short", lambda: None, timeout=1.5),
        ]:
            with pytest.raises(ringfence.UnavailableError, match="short"):
                call()
        lone.control("restart", "1")
        for wait in waits:
            wait.result()
        assert patient.kv.entry("key").version == 1
        until(lambda: not claims(patient, "dropped"))


# Each worker appends its token to one file while it leads, also while it tidies up.
THREADS = """
    import os, queue, ringfence, signal, sys
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    file, jobs = os.open("work", os.O_WRONLY | os.O_APPEND), queue.Queue()
    print("ready")
    for term in ringfence.Client().election("boss").lead(ttl=1800):
        with term:
            line = b"%d\\n" % term.token
            try:
                while True:
                    jobs.put(line)
                    os.write(file, jobs.get())
                    term.kv.put("state", "working")
                    term.sleep(0.01)
            finally:
                term.kv.put("state", "stopped")
                os.write(file, line)
"""
TASKS = """
    import asyncio, contextlib, os, ringfence.aio, signal
    file = os.open("work", os.O_WRONLY | os.O_APPEND)
    async def main():
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
        print("ready")
        async for term in ringfence.aio.Client().election("boss").lead(ttl=1800):
            async with term:
                line = b"%d\\n" % term.token
                try:
                    while True:
                        os.write(file, line)
                        await term.kv.put("state", "working")
                        await term.sleep(0.01)
                finally:
                    await term.kv.put("state", "stopped")
                    os.write(file, line)
    with contextlib.suppress(asyncio.CancelledError):
        asyncio.run(main())
"""


def test_leaders_stop_resume_and_never_overlap_under_random_faults(lone, python, start, tmp_path):
    """RINGFENCE_SEED picks other faults. No lease can expire, so every handover is a release."""
    chance = random.Random(int(os.environ.get("RINGFENCE_SEED", "1")))
    (work := tmp_path / "work").touch()
    starters = [lambda: python(THREADS, on=lone), lambda: python(TASKS, on=lone)]
    if HAS_NODE:
        starters.append(
            lambda: start("node", NODE_APPLICATION / "leader-under-faults.mjs", on=lone)
        )

    def started(kind):
        program = starters[kind]()
        program.until("ready")
        return program

    def tokens():
        return [int(token) for token, _ in groupby(work.read_text().split())]

    workers = [started(kind) for kind in range(len(starters))]
    with connect(lone, timeout=LONG_TTL) as client:
        for _ in range(12):
            size = work.stat().st_size
            until(lambda size=size: work.stat().st_size > size)
            stopped = chance.sample(range(len(workers)), chance.randint(0, 2))
            has_outage = chance.random() < 0.25
            if has_outage:
                lone.control("kill", "1")
            for kind in stopped:
                workers[kind].process.send_signal(signal.SIGTERM)
            if has_outage:
                lone.control("restart", "1")
            for kind in stopped:
                assert workers[kind].ended() == 0, workers[kind].end()
                # An exit waits one second for the cluster, and then leaves its claim to the TTL.
                for session in lone.ask("session", "list"):
                    if f"(process {workers[kind].process.pid})" in session["owner"]:
                        lone.ask("session", "close", session["session"])
                workers[kind] = started(kind)
            assert all(worker.process.poll() is None for worker in workers)
        until(lambda: len(claims(client, "boss")) == len(workers))
    assert len(tokens()) > 1 and tokens() == sorted(tokens())


def test_holders_keep_the_locks_that_a_restore_keeps(lone, pool, start, tmp_path):
    address, backup = lone.environment["RINGFENCE_ENDPOINTS"], str(tmp_path / "backup")
    with connect(lone, timeout=LONG_TTL) as client:
        kept = client.lock("kept", ttl=LONG_TTL).acquire()
        lone.ask("backup", backup)
        later = client.lock("later", ttl=LONG_TTL).acquire()
        waiter = pool.submit(client.lock("later", ttl=LONG_TTL).acquire)
        until(lambda: len(claims(client, "later")) == 2)
        token, peer = later.token, lone.nodes()[0]["peer_address"]
        lone.control("kill", "1")
        settings = f"--cluster restored --node-id 1 --client-listen {address} --peer-listen {peer}"
        settings = [*settings.split(), "--data-dir", tmp_path / "restored"]
        succeeds(start(BINARIES / "ringfenced", "restore", backup, "--lock-wait=2s", *settings))
        server = start(BINARIES / "ringfenced", *settings)
        with pytest.raises(ringfence.LockLostError):
            later.sleep()
        assert waiter.result().token > token
        kept.kv.put("key", "still held")
    server.stop()
