"""Runs every example of docs/python.md and docs/node.md."""

import socket
import sys
from pathlib import Path

import pytest

from support import (
    EXAMPLES,
    HAS_NODE,
    NODE_APPLICATION,
    claims,
    needs_node,
    revoke,
    succeeds,
    until,
)
from testbed import PATIENCE_S

# The examples that end by themselves, each with the start of its output.
SHORT = {
    "lock": "fencing token",
    "asynchronous": "fencing token",
    "using": "fencing token",
    "keys": "created",
    "session": "holding",
    "once": "ran",
    "view": "rate",
    "transfer": "moved",
    "limited": "gave up",
    "decorated": "fencing token",
}
PYTHON_SERVICES = {
    "web": "gunicorn --preload --workers 2 --timeout 0 --bind unix:web.sock web:application",
    "tasks": "celery --app tasks worker --concurrency 2 --without-mingle --without-gossip",
    "api": "uvicorn --uds api.sock api:app",
    "schedule": "schedule",
}
NODE_SERVICES = ["server", "worker"]
OTHERS = {
    "leader",
    "importer",
    "preferred",
    "config",
    "reports",
    "celeryconfig",
    *PYTHON_SERVICES,
    *NODE_SERVICES,
}


@pytest.mark.parametrize(
    ("interpreter", "pattern"),
    [
        pytest.param(sys.executable, EXAMPLES / "*.py", id="python"),
        pytest.param("node", NODE_APPLICATION / "dist/*.mjs", id="node", marks=needs_node),
    ],
)
def test_short_examples(cluster, client, name, start, interpreter, pattern):
    files = {file.stem: file for file in pattern.parent.glob(pattern.name)}
    for stem in files.keys() - OTHERS:
        program = start(interpreter, files[stem])
        program.until(SHORT[stem])
        succeeds(program)

    config = start(interpreter, files["config"])
    config.until("config")
    client.kv.put("config/rate", name)
    until(lambda: name in config.said()[-1])
    client.kv.delete("config/rate")
    until(lambda: name not in config.said()[-1])

    preferred = start(interpreter, files["preferred"])
    token = preferred.until("leading with token")
    for term in client.election("primary").lead(priority=11):
        with term:
            assert term.token > int(token)
        break
    [token] = until(lambda: claims(client, "primary"))
    preferred.until(f"leading with token {token}")
    preferred.stop()
    revoke(cluster, "primary", token)

    leader = start(interpreter, files["leader"])
    revoke(cluster, "scheduler", leader.until("leading with token"))
    [second] = until(lambda: claims(client, "scheduler"))
    leader.until(f"leading with token {second}")
    leader.stop()
    revoke(cluster, "scheduler", second)


def request(method, service):
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(PATIENCE_S)
        until(lambda: connection.connect_ex(f"{service}.sock") == 0)
        connection.sendall(f"{method} /report HTTP/1.0\r\n\r\n".encode())
        with connection.makefile() as answer:
            return answer.read()


def kill_leader(cluster):
    leader = str(cluster.leader())
    cluster.control("kill", leader)
    cluster.leader()
    cluster.control("restart", leader)


def test_services_hold_on_while_leaders_are_killed(
    cluster, client, name, start, python, pool, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    Path("queue").mkdir()
    services = {
        service: start(sys.executable, "-m", *command.split())
        for service, command in PYTHON_SERVICES.items()
    }
    for service in NODE_SERVICES if HAS_NODE else []:
        file = NODE_APPLICATION / f"dist/{service}.mjs"
        services[service] = start("env", "PORT=server.sock", "node", file)
    succeeds(python("import tasks; tasks.report_task.delay()"))
    posts = {web: pool.submit(request, "POST", web) for web in services.keys() & {"web", "server"}}
    until(lambda: all(claims(client, service) for service in services))
    tokens = {service: claims(client, service) for service in services}

    with client.lock(name) as lock, client.watch(name) as changes:
        next(changes)
        kills = pool.submit(lambda: [kill_leader(cluster) for _ in range(2)])
        writes = 0
        while writes < 100 or not kills.done():
            lock.kv.put(name, str(writes))
            writes += 1
        kills.result()
        assert client.kv.entry(name).version == writes
        assert [int(next(changes).value) for _ in range(writes)] == list(range(writes))

    assert {service: claims(client, service) for service in services} == tokens
    assert all(" 409 " in request("POST", web) for web in posts)
    Path("finish").touch()
    assert all(" 204 " in post.result() for post in posts.values())
    until(lambda: all(client.kv.get(f"report/{service}") == b"done" for service in services))
    assert request("GET", "api").endswith('"done"')

    for program in services.values():
        program.process.terminate()
    for service, program in services.items():
        # After its shutdown, uvicorn raises the signal again.
        assert program.ended() == (-15 if service == "api" else 0), service
        assert not claims(client, service), service
