"""Clusters and programs for the tests. `scripts/packages test` installs the packages first."""

import os
import shlex
import signal
import sys
import textwrap
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import cache

import pytest

import ringfence
from support import BINARIES, EXAMPLES
from testbed import PATIENCE_S, Cluster, Program


@pytest.fixture(scope="session")
def new_cluster(tmp_path_factory):
    """Also keeps the developer's own settings and logins out of the tests."""
    for variable in ["ENDPOINTS", "CACERT", "CERT", "CERT_KEY", "CREDENTIALS"]:
        os.environ.pop(f"RINGFENCE_{variable}", None)
    home = str(tmp_path_factory.mktemp("home"))
    os.environ.update(HOME=home, XDG_CONFIG_HOME=home, PYTHONUNBUFFERED="1")
    os.environ.update(PYTHONPATH=str(EXAMPLES))
    os.environ.setdefault("RINGFENCE_CLI", str(BINARIES / "ringfence"))
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    @contextmanager
    def running(*options):
        cluster = Cluster(BINARIES, tmp_path_factory.mktemp("cluster") / "data")
        try:
            cluster.start(*options)
            yield cluster
        finally:
            cluster.control("wipe")

    return running


@pytest.fixture(scope="session")
def cluster(new_cluster):
    with new_cluster() as cluster:
        os.environ["RINGFENCE_ENDPOINTS"] = cluster.environment["RINGFENCE_ENDPOINTS"]
        yield cluster


@pytest.fixture(autouse=True)
def fail_instead_of_hanging():
    signal.signal(signal.SIGALRM, lambda *_: pytest.fail("the test hangs"))
    signal.alarm(2 * PATIENCE_S)
    yield
    signal.alarm(0)


@pytest.fixture
def pool():
    with ThreadPoolExecutor(8) as pool:
        yield pool


@pytest.fixture
def client(cluster, pool):
    """It closes before the pool does, which ends the waits of the pool's threads."""
    with ringfence.Client(timeout=PATIENCE_S) as client:
        yield client


@pytest.fixture
def grace(monkeypatch):
    """Sets the seconds after which the package first repeats a swallowed interruption."""
    return lambda seconds: monkeypatch.setattr("ringfence._patience.GRACE", seconds)


@pytest.fixture
def name():
    return uuid.uuid4().hex


@pytest.fixture
def start(cluster, tmp_path):
    """Starts a program in a process group of its own, which ends with the test."""
    programs = []

    def start(*words, on=cluster):
        command = shlex.join(["setsid", *map(str, words)])
        programs.append(Program(command, [], tmp_path, on, f"{len(programs)}.log"))
        return programs[-1]

    yield start
    for program in programs:
        if program.process.poll() is None:
            with suppress(ProcessLookupError):
                os.killpg(program.process.pid, signal.SIGKILL)
        program.stop()
        print(program.end())


@pytest.fixture
def python(start, name):
    """Starts Python code that knows the variable `name`."""
    return lambda code, **options: start(
        sys.executable, "-c", f"name = {name!r}\n{textwrap.dedent(code)}", **options
    )


@pytest.fixture(scope="session")
def servers(new_cluster):
    """`new_cluster` turns SIGTERM into an exception, so that the servers are stopped."""
    from databases import running  # It imports all drivers, which takes seconds.

    with ExitStack() as stack:
        yield cache(lambda kind: stack.enter_context(running(kind)))


@pytest.fixture
def database(servers, kind):
    database = servers(kind)
    for table in ["ledger", "ringfence_fences"]:
        database.ask(f"DELETE FROM {table}")
    return database
