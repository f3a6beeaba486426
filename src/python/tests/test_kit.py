"""The test kit, and the manual's examples of it."""

import os
import socket
import sys

import pytest

import ringfence
from ringfence.testing import Server, ServerError
from support import EXAMPLES, LONG_TTL, succeeds, until


def is_listening(endpoint):
    host, port = endpoint.split(":")
    with socket.socket() as connection:
        return connection.connect_ex((host, int(port))) == 0


def test_the_manuals_tests_pass(start):
    succeeds(start(sys.executable, "-m", "pytest", "-p", "no:cacheprovider", EXAMPLES / "testing"))


def test_a_lock_outlasts_a_killed_leader_and_is_lost_on_demand(ringfence_server):
    with ringfence.Client(timeout=LONG_TTL) as client:
        lock = client.lock("a", ttl=LONG_TTL).acquire()
        ringfence_server.kill_leader()
        lock.kv.put("key", "still held")
        with ringfence_server.outage():
            assert not is_listening(ringfence_server.endpoint)
            with pytest.raises(ServerError, match="outage"):
                ringfence_server.lose("a")
        ringfence_server.lose(lock)
        assert not lock.held
        with pytest.raises(ServerError, match="nobody holds the lock 'a'"):
            ringfence_server.lose("a")

        readers = [client.lock("b", ttl=LONG_TTL, shared=True).acquire() for _ in range(3)]
        ringfence_server.lose(readers[0])
        assert len(client.holders("b")) == 2
        ringfence_server.lose("b")
        assert client.holders("b") == []


def test_the_developers_settings_change_nothing(monkeypatch):
    monkeypatch.setenv("RINGFENCE_CACERT", "/missing/ca.pem")
    monkeypatch.setenv("RINGFENCE_JOIN", "true")
    with Server() as server:
        assert server.client().kv.list("") == []
    assert not is_listening(server.endpoint)


@pytest.mark.parametrize(
    ("program", "message"),
    [("/missing/ringfenced", "set RINGFENCED to its path"), ("false", "didn't start")],
)
def test_a_wrong_program_is_named(monkeypatch, program, message):
    monkeypatch.setenv("RINGFENCED", program)
    with pytest.raises(ServerError, match=message):
        Server()


def test_the_server_ends_with_a_killed_test(python, tmp_path):
    program = python(f"""
        import ringfence.testing, tempfile, time
        tempfile.tempdir = {str(tmp_path)!r}
        server = ringfence.testing.Server()
        print("server", server._process.pid)
        time.sleep(1800)
    """)
    pid = program.until("server")
    assert os.path.exists(f"/proc/{pid}/exe")
    program.process.kill()
    until(lambda: not os.path.exists(f"/proc/{pid}/exe"))


def test_a_loss_during_a_restart_leaves_the_server_running(ringfence_server):
    for limit in [0.002, 0.01, 0.02, 0.04]:
        with (
            pytest.raises(ringfence.LockLostError),
            ringfence_server.client().lock(str(limit), ttl=LONG_TTL, max_hold=limit) as lock,
        ):
            ringfence_server.kill_leader()
            lock.sleep()
        assert is_listening(ringfence_server.endpoint)


def test_a_new_server_starts_above_the_last_one():
    with Server() as first:
        token = first.client().lock("a").acquire().token
    with Server() as second:
        client = second.client()
        revision = client.kv.put("k", "new").revision
        assert revision > token
        assert next(client.watch("k", after=0)).value == b"new"
        with pytest.raises(ringfence.CompactedError):
            next(client.watch("k", after=token))
        with pytest.raises(ringfence.RefusedError, match="hasn't reached"):
            next(client.watch("k", after=revision + 100))
