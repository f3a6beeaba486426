"""A real server for each test of an application, with faults on demand.

pytest has it as the fixture `ringfence_server`. Elsewhere, use `with Server() as server`.
"""

import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Self

from . import aio
from ._base import BaseClaims
from ._client import Client
from ._engine import wait
from ._types import Data
from ._work import unfenced
from .errors import LockLostError, RingfenceError

__all__ = ["Server", "ServerError"]

_READY = "ringfenced is ready on "
_OPTIONS = ["--dev", "--stop-with-stdin", "--founding-wait-ms=0", "--disk-reserve-bytes=1048576"]


class ServerError(RingfenceError):
    """The test's server can't start, or can't cause this fault now."""

    code = "test_server"


class Server:
    """A server of one member, on a free port and with empty data.

    It runs the program in RINGFENCED, or else `ringfenced` on PATH. Its calls block, also in
    asyncio.
    """

    endpoint: str
    """The server's `host:port`. It stays the same after an outage."""

    def __init__(self) -> None:
        """Starts the server, and waits until it is ready."""
        self.endpoint = "127.0.0.1:0"
        self._directory = tempfile.TemporaryDirectory(prefix="ringfence-test-")
        self._process: subprocess.Popen[str] | None = None
        self._clients: list[Client | aio.Client] = []
        self._is_closed = False
        try:
            self._start()
        except BaseException:
            self.close()
            raise
        self._operator = self.client()

    def client(self) -> Client:
        """Returns a new client of this server, which closes with it."""
        self._clients.append(client := Client._isolated(self.endpoint))
        return client

    def aio_client(self) -> aio.Client:
        """As `client`, for asyncio."""
        self._clients.append(client := aio.Client._isolated(self.endpoint))
        return client

    def lose(self, lock: Data | BaseClaims) -> None:
        """Takes a lock or a leadership away, as an operator can.

        A name takes it from all its holders. A lock or a term takes it from that holder, and waits
        until the holder has noticed.
        """
        self._require_running()
        name, token = lock._first_claim() if isinstance(lock, BaseClaims) else (lock, None)
        if not wait("revoke", on=self._operator._target(), name=name, token=token):
            raise ServerError(
                f"nobody holds the lock {name!r}; wait until the code under test has taken it"
            )
        if isinstance(lock, BaseClaims):
            with suppress(LockLostError):
                wait("ended", on=lock._target())

    @contextmanager
    def outage(self) -> Iterator[None]:
        """Kills the server for the length of a block, then restarts it with its data.

        Holders lose their locks if the block outlasts their TTL.
        """
        self._require_running()
        try:
            self._kill()
            yield
        finally:
            self._start()

    def kill_leader(self) -> None:
        """Kills the server and restarts it at once. Locks, waits and watches go on."""
        with self.outage():
            pass

    def close(self) -> None:
        """Closes the clients that this made, kills the server, and deletes its data."""
        self._is_closed = True
        try:
            while self._clients:
                self._clients.pop()._close_blocking()
        finally:
            self._kill()
            self._directory.cleanup()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _require_running(self) -> None:
        if self._process is None:
            raise ServerError("the server is down: it is closed, or an outage is under way")

    def _start(self) -> None:
        if self._is_closed:
            return
        program = os.path.expanduser(os.environ.get("RINGFENCED") or "ringfenced")
        data, log = Path(self._directory.name, "data"), Path(self._directory.name, "server.log")
        # The developer's own settings must not reach the server.
        variables = {k: v for k, v in os.environ.items() if not k.startswith("RINGFENCE_")}
        try:
            with log.open("w") as errors, unfenced():
                # If this process dies, the pipe to the server's input closes, which stops it.
                self._process = subprocess.Popen(
                    [program, *_OPTIONS, "--client-listen", self.endpoint, "--data-dir", data],
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    stderr=errors,
                    env=variables,
                    text=True,
                    errors="replace",
                )
        except OSError as error:
            raise ServerError(
                f"{program!r} can't be run: {error.strerror}. "
                "Put ringfenced on PATH, or set RINGFENCED to its path"
            ) from None
        for line in self._process.stdout or ():
            if line.startswith(_READY):
                self.endpoint = line.removeprefix(_READY).split()[0]
                return
        self._kill()
        raise ServerError(f"{program!r} didn't start. It said:\n{log.read_text(errors='replace')}")

    def _kill(self) -> None:
        process, self._process = self._process, None
        if process is not None:
            with process:
                process.kill()
