"""Runs the manual's services, two workers each, through a failing job, an outage and a deploy."""

import os
import re
import signal
import socket
import sys
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import pytest

import ringfence
from support import EXAMPLES, HAS_NODE, NODE_APPLICATION, claims, succeeds, until
from testbed import PATIENCE_S, reserve_port

CANDIDATES = ["api", "schedule", *["worker"] * HAS_NODE]
SERVERS = ["web", *["server"] * HAS_NODE]
SERVICES = [*CANDIDATES, *SERVERS, "tasks"]
# These start their own workers. Their printed commands get an address, and time for a busy machine.
OPTIONS = {
    "api": "--port {port} --timeout-worker-healthcheck 1800",
    "web": "--bind 127.0.0.1:{port} --timeout 0",
    "tasks": "--concurrency 2 --without-mingle --without-gossip",
}


def command(service, port):
    if service in OPTIONS:
        printed = (EXAMPLES / f"{service}.py").read_text().splitlines()[0].removeprefix("# ")
        return [sys.executable, "-m", *printed.split(), *OPTIONS[service].format(port=port).split()]
    if service == "schedule":
        return ["env", f"HEALTH_PORT={port}", sys.executable, EXAMPLES / "schedule.py"]
    # Express listens on all addresses if it gets a number, so it gets a socket's path.
    variables = [f"HEALTH_PORT={port}", f"PORT={port}.sock"]
    return ["env", *variables, "node", NODE_APPLICATION / f"dist/{service}.mjs"]


class Deployment:
    def __init__(self, service, start, cluster, cleanups):
        self.service = service
        self.ports = [reserve_port(cleanups) for _ in range(1 if service in OPTIONS else 2)]
        self.programs = [start(*command(service, port), on=cluster) for port in self.ports]

    def ask(self, method, path, port):
        """Returns the status and the text, or None without an answer."""
        with closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)) as connection:
            try:
                if self.service == "server":
                    connection.sock = socket.socket(socket.AF_UNIX)
                    connection.sock.connect(f"{port}.sock")
                connection.request(method, path)
                answer = connection.getresponse()
                return answer.status, answer.read().decode().strip('"')
            except (ConnectionError, FileNotFoundError, HTTPException):
                return None

    def post(self, worker=0):
        return until(lambda: self.ask("POST", "/report", self.ports[worker]))[0]

    def health(self):
        return {self.ask("GET", "/health", port) for port in self.ports}

    def until_health(self, *roles):
        """Waits until the workers' answers are exactly these."""
        wanted = {(200, role) for role in roles}
        until(lambda: self._health_of_each() == wanted, pause=0.2)

    def _health_of_each(self):
        if self.service != "api":
            return self.health()
        # uvicorn's workers share a port, so one is paused while the other answers.
        until(lambda: self.said().count("Application startup complete") == 2)
        answers = set()
        for paused in map(int, re.findall(r"Started server process \[(\d+)", self.said())):
            os.kill(paused, signal.SIGSTOP)
            try:
                until(lambda paused=paused: ") T " in Path(f"/proc/{paused}/stat").read_text())
                answers |= self.health()
            finally:
                os.kill(paused, signal.SIGCONT)
        return answers

    def said(self):
        return "\n".join(line for program in self.programs for line in program.said())

    def stop(self):
        for program in self.programs:
            program.process.terminate()
        for program in self.programs:
            succeeds(program)


@pytest.fixture
def lone(new_cluster):
    with new_cluster("--nodes", "1") as cluster:
        yield cluster


@pytest.fixture
def operator(lone):
    with ringfence.Client(lone.environment["RINGFENCE_ENDPOINTS"], timeout=PATIENCE_S) as client:
        yield client


@pytest.fixture
def deploy(lone, start, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("queue").mkdir()
    with ExitStack() as cleanups:
        yield lambda services: {one: Deployment(one, start, lone, cleanups) for one in services}


def test_services_outlast_a_failing_job_an_outage_and_a_deploy(
    pool, lone, operator, deploy, python
):
    def send_task():
        succeeds(python("import tasks; tasks.report_task.delay()", on=lone))

    def all_work(deployed):
        send_task()
        for service in SERVERS:
            until(lambda service=service: deployed[service].post() == 204, pause=0.2)
        until(lambda: all(operator.kv.get(f"report/{service}") for service in SERVICES))
        for service in CANDIDATES:
            deployed[service].until_health("leader", "standby")
        until(lambda: all(len(claims(operator, service)) == 2 for service in CANDIDATES))

    # Each candidate's job fails more often than the service has workers.
    Path("down").touch()
    old = deploy(SERVICES)
    send_task()
    assert all(old[service].post() == 500 for service in SERVERS)
    failure = "Error: the database is down"
    until(lambda: all(old[service].said().count(failure) > 2 for service in CANDIDATES), pause=0.2)
    until(lambda: failure in old["tasks"].said())
    Path("down").unlink()

    # The outage begins while all jobs run, and lasts until they have lost their leases.
    send_task()
    posts = [pool.submit(old[service].post) for service in SERVERS]
    until(lambda: all(claims(operator, service) for service in SERVICES))
    assert all(old[service].post(worker=-1) == 409 for service in SERVERS)
    lone.control("kill", "1")
    assert [post.result() for post in posts] == [503, 500][: len(posts)]
    for service in CANDIDATES:
        old[service].until_health("standby")
    Path("finish").touch()
    lone.control("restart", "1")
    all_work(old)

    former = {service: set(claims(operator, service)) for service in CANDIDATES}
    new = deploy(SERVICES)
    until(lambda: all(len(claims(operator, service)) == 4 for service in CANDIDATES), pause=0.2)
    operator.kv.delete(prefix="report/")
    for service, deployment in old.items():
        deployment.stop()
        assert former.get(service, set()).isdisjoint(claims(operator, service)), service
    all_work(new)


def test_a_health_check_shows_a_dead_campaign(lone, deploy):
    lone.enforce_roles()
    password = ["--password-file", str(lone.directory / "password")]
    lone.ask("user", "add", "guest", *password)
    lone.ask("login", "guest", *password, "--out", lone.environment["RINGFENCE_CREDENTIALS"])
    for service in CANDIDATES:
        deployment = deploy([service])[service]
        if service == "api":
            until(lambda one=deployment: one.health() == {(503, '{"detail":"dead"}')}, pause=0.2)
        else:
            assert [program.ended() for program in deployment.programs] == [1, 1]
            assert deployment.health() == {None}
        until(lambda one=deployment: "RefusedError" in one.said())
