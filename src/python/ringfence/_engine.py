"""Keeps one native engine per process, and waits for its calls."""

import _socket
import _thread
import atexit
import itertools
import os
import socket
import sys
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol
from weakref import WeakSet

from ._native import Call, Engine, Mailbox
from ._threads import GREEN, start_thread, threads_are_greenlets, with_mask
from .errors import ForkedError, _unwrap

if TYPE_CHECKING:
    from logging import Logger

Callback = Callable[[list[Any]], None]
# Seconds between two attempts to interrupt a thread.
_RETRY_PAUSE = 0.001
# Each attempt waits for the GIL, which a busy thread usually keeps for 5 ms.
_RETRY_SWITCH_INTERVAL = 0.0002
# Seconds after an unexpected error, so that a lasting one doesn't make a thread spin.
_ERROR_PAUSE = 0.1


def logger() -> "Logger":
    # Importing `logging` takes longer than importing this package.
    import logging

    return logging.getLogger("ringfence")


def uses_greenlets() -> bool:
    """True if gevent or eventlet has replaced the standard sockets."""
    return socket.socket.__module__.startswith(GREEN)


class _Socket(socket.socket):
    # It lives as long as its thread or event loop, so a ResourceWarning would be noise. This isn't
    # Python code, in which a signal's exception would be lost.
    __del__ = _socket.socket.close


class Inbox:
    """A socket that becomes readable when a call finishes, and the callbacks of such calls."""

    def __init__(self, engine: Engine) -> None:
        self.mailbox, descriptor = Mailbox.open()
        self.cooperative = uses_greenlets()
        kind = socket.socket if self.cooperative else _Socket
        self.socket = kind(socket.AF_UNIX, socket.SOCK_STREAM, 0, descriptor)
        self.socket.settimeout(None)
        self._engine = engine
        self._pid = os.getpid()
        self._numbers = itertools.count()
        self._calls: dict[int, tuple[Call, Callback]] = {}
        # The greenlets that wait in `wait_for`.
        self._sleepers: dict[int, _thread.LockType] = {}
        # Attempts that `serve` repeats until they return True.
        self.retries: list[Callable[[], bool]] = []
        self._usual_interval: float | None = None
        # The thread that serves this inbox holds it.
        self.serving = _thread.allocate_lock()

    def receive(self) -> None:
        """Waits for the socket, then runs the callbacks of finished calls."""
        if self.cooperative:
            # Greenlets survive fork(), and must not take the bytes that wake the parent.
            self.socket.recv(1, socket.MSG_PEEK)
            if self._pid != os.getpid():
                raise ForkedError("this call belongs to the parent process")
        self.socket.recv(4096)
        for number in self.mailbox.drain():
            self.deliver(number)

    def is_busy(self) -> bool:
        return bool(self._calls or self.retries or self._usual_interval)

    def serve(self, is_needed: Callable[[], bool] = lambda: True) -> bool:
        """Runs callbacks and retries while they are needed. No exception ends this.

        Returns False in a forked child or a killed greenlet, which must not serve again.
        """
        while self._pid == os.getpid():
            try:
                while self._pid == os.getpid():
                    if not is_needed():
                        return True
                    self._serve_once()
            except ForkedError:
                pass
            except BaseException as error:
                if type(error).__name__ == "GreenletExit":
                    return False
                self._recover(error)
        # In a forked child, each call fails with `ForkedError`.
        for number in [*self._calls, *self._sleepers]:
            self.deliver(number)
        return False

    def _serve_once(self) -> None:
        if self.retries and self._usual_interval is None:
            self._usual_interval = sys.getswitchinterval()
            sys.setswitchinterval(min(self._usual_interval, _RETRY_SWITCH_INTERVAL))
        elif not self.retries and self._usual_interval is not None:
            sys.setswitchinterval(self._usual_interval)
            self._usual_interval = None
            return  # This may have been the last work.
        self.socket.settimeout(_RETRY_PAUSE if self.retries else None)
        with suppress(TimeoutError):
            self.receive()
        for _ in range(len(self.retries)):
            if not (attempt := self.retries.pop(0))():
                self.retries.append(attempt)

    def _recover(self, error: BaseException) -> None:
        with suppress(BaseException):
            # The error may have come between draining the mailbox and delivering.
            for number in [*self._calls, *self._sleepers]:
                self.mailbox.post(number)
            if self.cooperative and not isinstance(error, Exception) and "gevent" in sys.modules:
                # A signal's handler has run in this greenlet, but means the main one.
                sys.modules["gevent"].get_hub().handle_system_error(type(error), error)
            else:
                logger().error("an error in Ringfence's thread, which goes on", exc_info=error)
                time.sleep(_ERROR_PAUSE)

    def start(self, operation: str, arguments: Mapping[str, object], callback: Callback) -> int:
        number = next(self._numbers)
        call = self._engine.start(operation, arguments, self.mailbox, number)
        self._calls[number] = call, callback
        return number

    def wait_for(self, operation: str, arguments: Mapping[str, object]) -> list[Any]:
        """Blocks a greenlet. `serve` only wakes it, so a signal there can't lose the outcome."""
        number, asleep = next(self._numbers), _thread.allocate_lock()
        call = self._engine.start(operation, arguments, self.mailbox, number)
        try:
            self._sleepers[number] = asleep
            while not (outcome := call.take()):
                asleep.acquire()
            return outcome
        finally:
            call.cancel()
            self._sleepers.pop(number, None)

    def deliver(self, number: int) -> None:
        if (asleep := self._sleepers.get(number)) is not None and asleep.locked():
            asleep.release()
        if (pending := self._calls.get(number)) and (outcome := pending[0].take()):
            self._calls.pop(number, None)
            pending[1](outcome)

    def cancel(self, number: int) -> None:
        if pending := self._calls.pop(number, None):
            pending[0].cancel()


class Closable(Protocol):
    """A lock or session, as the close of its client and the program's exit see it."""

    def _belongs_to(self, owner: object) -> bool: ...

    def _prepare_close(self, is_exit: bool) -> None: ...


class Process:
    """The engine of one process, with the threads that report losses and warnings."""

    def __init__(self) -> None:
        self.engine = Engine()
        self.exiting = False
        # The thread that pauses the garbage collector holds it.
        self.pausing = _thread.RLock()
        self._local = threading.local()
        self._waiting: dict[int, Mailbox] = {}
        # Each has its own thread, so that a slow log handler can't delay the report of a loss.
        self._monitor, self._log = Inbox(self.engine), Inbox(self.engine)
        self._clients: WeakSet[object] = WeakSet()
        # For all greenlets of the main thread.
        self._shared: Inbox | None = None
        self._start_real_thread = None if threads_are_greenlets() else _thread.start_new_thread
        self.holds: set[Closable] = set()
        self._log.start("log", {}, self._warn)

    def add_client(self, client: object) -> None:
        self._clients.add(client)
        self._start_threads()

    def remove_client(self, client: object) -> None:
        """The threads end once no client is open, and they have reported each lock's end."""
        self._clients.discard(client)
        self._monitor.mailbox.post(0)

    def _needs_threads(self) -> bool:
        return bool(self._clients) or self._monitor.is_busy()

    def _start_threads(self) -> None:
        for name, inbox in (("ringfence-locks", self._monitor), ("ringfence-log", self._log)):
            if not inbox.serving.locked():
                self._start_thread(partial(self._serve, inbox), name, daemon=True)

    def _start_thread(
        self, work: Callable[[], object], name: str, daemon: bool, blocked: set[int] | None = None
    ) -> None:
        if self._start_real_thread and threads_are_greenlets():
            # gevent was patched in late. The inboxes' sockets would block all greenlets.
            with_mask(partial(self._start_real_thread, work, ()), blocked)
        else:
            start_thread(threading.Thread(target=work, name=name, daemon=daemon), blocked)

    def _serve(self, inbox: Inbox) -> None:
        # The check after the release finds a client that came while this thread was leaving.
        may_serve = True
        while may_serve and self._needs_threads() and inbox.serving.acquire(False):
            may_serve = inbox.serve(self._needs_threads)
            inbox.serving.release()
        self._log.mailbox.post(0)

    def _warn(self, outcome: list[Any]) -> None:
        with suppress(Exception):
            if message := _unwrap(outcome):
                self._log.start("log", {}, self._warn)
                logger().warning("%s", message)

    def monitor(self, operation: str, arguments: Mapping[str, object], callback: Callback) -> None:
        """Starts an operation, and passes its outcome to a callback that must not block."""
        # The monitor misses a call that finishes before it is registered.
        self._monitor.mailbox.post(self._monitor.start(operation, arguments, callback))
        self._start_threads()

    def retry(self, attempt: Callable[[], bool]) -> None:
        """Repeats an attempt until it returns True. Only the monitor's callbacks may call this."""
        self._monitor.retries.append(attempt)

    def run_aside(self, report: Callable[[], object], blocked: set[int] | None) -> None:
        """Runs the program's code with this signal mask, without holding up the monitor."""
        try:
            self._start_thread(report, "ringfence-lost", daemon=False, blocked=blocked)
        except RuntimeError:
            # The system has no thread left, or Python is shutting down.
            report()

    def _wait_in_greenlet(self, operation: str, arguments: Mapping[str, object]) -> list[Any]:
        if self._shared is None:
            inbox = Inbox(self.engine)
            _thread.start_new_thread(inbox.serve, ())
            self._shared = inbox
        return self._shared.wait_for(operation, arguments)

    def wait(self, operation: str, arguments: Mapping[str, object]) -> list[Any]:
        if uses_greenlets() and threads_are_greenlets() and _thread.get_native_id() == os.getpid():
            return self._wait_in_greenlet(operation, arguments)
        # The wait takes the inbox away, so that a signal handler or a greenlet gets its own.
        inbox: Inbox | None = self._local.__dict__.pop("inbox", None)
        if inbox is None or inbox.cooperative != uses_greenlets():
            inbox = Inbox(self.engine)
        thread = threading.get_ident()
        call = self.engine.start(operation, arguments, inbox.mailbox, 0)
        try:
            self._waiting[thread] = inbox.mailbox
            while True:
                inbox.receive()
                if outcome := call.take():
                    return outcome
        finally:
            call.cancel()
            self._waiting.pop(thread, None)
            self._local.inbox = inbox

    def wake(self, thread: int) -> None:
        """Makes a waiting thread run Python code, so that it receives a pending exception."""
        if mailbox := self._waiting.get(thread):
            mailbox.post(0)


# Keyed by process id, because some servers fork without running Python's hooks.
_processes: dict[int, Process] = {}
os.register_at_fork(after_in_child=_processes.clear)


def process() -> Process:
    pid = os.getpid()
    if pid not in _processes:
        _processes.setdefault(pid, Process())
    return _processes[pid]


def run(operation: str, /, **arguments: object) -> Any:
    """Runs an operation that doesn't wait for the cluster."""
    return _unwrap(process().engine.run(operation, arguments))


def wait(operation: str, /, **arguments: object) -> Any:
    """Runs an operation, and blocks this thread or greenlet. An exception cancels it."""
    current = process()
    outcome = current.wait(operation, arguments)
    if current.exiting and threading.current_thread().daemon:
        # The exit has ended this thread's locks. It ends quietly, before it takes new ones.
        sys.exit()
    return _unwrap(outcome)


def prepare_close(owner: object) -> None:
    """Lets the close of a client or session release its locks under which no work can run."""
    for hold in process().holds.copy():
        if hold._belongs_to(owner):
            hold._prepare_close(is_exit=False)


@atexit.register
def release_all() -> None:
    if current := _processes.get(os.getpid()):
        current.exiting = True
        for hold in current.holds.copy():
            hold._prepare_close(is_exit=True)
        run("exit")
