"""The parts of clients, locks and streams that threads and asyncio share."""

import os
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any, Generic, ParamSpec, Self, TypeAlias, TypeVar
from weakref import WeakValueDictionary

from ._commands import record_commands
from ._engine import logger, prepare_close, process, run, wait
from ._native import Handle, Interrupted
from ._termination import end_commands, termination
from ._types import Data, Seconds
from ._work import Work, unfenced
from .errors import (
    ForkedError,
    LockLostError,
    RefusedError,
    RingfenceError,
    SessionLostError,
    UnavailableError,
    UnknownOutcomeError,
    UntrustedError,
    _unwrap,
)

T = TypeVar("T")
P = ParamSpec("P")
File: TypeAlias = str | os.PathLike[str]
OnLost: TypeAlias = Callable[[RingfenceError], object]
KeepGoing: TypeAlias = bool | Callable[[Exception], bool]
Target: TypeAlias = Callable[[], Handle]
# A decorator's lock may take its names from the arguments of each call.
Name: TypeAlias = Data | Callable[..., Data]
Names: TypeAlias = Iterable[Data] | Callable[..., Iterable[Data]]

# The code of the error that tells a leader to stop, while it can still write.
HANDED_OVER = "handed_over"
_OUTAGES = (UnavailableError, UnknownOutcomeError, UntrustedError)
# The modules of the timeouts that are no `Exception`.
_GREENLET_TIMEOUTS = ("gevent.timeout", "eventlet.timeout")
_NESTED = (
    "this thread or task waits for the lock %r while it holds it; "
    "locks aren't reentrant, so pass the lock on"
)

# The locks of each thread or task, by its id, the cluster and the name.
_taken: WeakValueDictionary[tuple[int, str, bytes], "BaseHold"] = WeakValueDictionary()


class BaseClient:
    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        cacert: File | None = None,
        cert: File | None = None,
        cert_key: File | None = None,
        credentials: File | None = None,
        user: str | None = None,
        password_file: File | None = None,
        timeout: Seconds | None = None,
        numbered_writes: bool | None = None,
    ) -> None:
        """Checks the settings. The client connects at its first call.

        Missing arguments come from RINGFENCE_ENDPOINTS, RINGFENCE_CACERT, RINGFENCE_CERT,
        RINGFENCE_CERT_KEY, RINGFENCE_CREDENTIALS, RINGFENCE_USER and RINGFENCE_PASSWORD_FILE, then
        from `ringfence login`. With `user` and `password_file`, the client logs in by itself.
        `timeout` limits one request with its retries, but no wait for a lock or a change. By
        default it is 10 seconds, and longer while a transfer progresses.
        `numbered_writes=False`, or RINGFENCE_NUMBERED_WRITES, saves the session with which the
        client repeats a write whose answer was lost.
        """
        files = {"cacert": cacert, "cert": cert, "certKey": cert_key, "credentials": credentials}
        files["passwordFile"] = password_file
        paths = {name: os.fsdecode(file) for name, file in files.items() if file is not None}
        options = {"user": user, "timeout": timeout, "numberedWrites": numbered_writes}
        opened = run("connect", endpoints=endpoints, **options, **paths)
        self._settings = {**opened["settings"], "timeout": timeout}
        self._handles: dict[int, Handle] = {os.getpid(): opened["handle"]}
        process().add_client(self)

    @classmethod
    def _isolated(cls, endpoint: str) -> Self:
        """A client for the test kit. It ignores the variables, and bears a busy machine."""
        client = cls.__new__(cls)
        client._settings = {"endpoints": endpoint, "timeout": 60, "isolated": True}
        client._handles = {}
        return client

    def _close_blocking(self) -> None:
        prepare_close(self)
        wait("close", on=self._target())
        process().remove_client(self)

    def _target(self) -> Handle:
        """The native client of this process. A forked child makes its own."""
        pid = os.getpid()
        if pid not in self._handles:
            self._handles.setdefault(pid, run("connect", **self._settings)["handle"])
            process().add_client(self)
        return self._handles[pid]

    def __getstate__(self) -> dict[str, object]:
        return {"_settings": self._settings, "_handles": {}}

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self._settings['endpoints']!r})"


class BaseHold:
    """A lock or a session, before, while and after it is held."""

    def __init__(
        self,
        operation: str,
        source: Target,
        on_lost: OnLost | None,
        interrupt: bool,
        **arguments: object,
    ) -> None:
        if on_lost is not None and not callable(on_lost):
            raise TypeError(f"`on_lost` must be callable, not {type(on_lost).__name__}")
        if not isinstance(interrupt, bool):
            raise TypeError(f"`interrupt` must be a boolean, not {type(interrupt).__name__}")
        self._operation, self._source, self._arguments = operation, source, arguments
        self._on_lost, self._interrupts = on_lost, interrupt
        self._grant: dict[str, Any] | None = None
        self._loss: RingfenceError | None = None
        # The threads and tasks that have noticed a hand-over, and may be saving their work.
        self._warned: set[object] = set()
        # Each ends a fenced transaction after a loss.
        self._transactions: set[Callable[[], None]] = set()
        self._has_cut = False
        # True if the job of `once` has succeeded, and False if any block has failed.
        self._succeeded: bool | None = None
        self._pid: int | None = None
        # The thread that took it, or that runs its block.
        self._thread: threading.Thread | None = None
        self._taker: object = None
        self._in_block = False
        # A session's block has none.
        self._work: Work | None = None
        self._idle_at_exit = False
        # The exception that was being handled when the block began.
        self._earlier_error: BaseException | None = None
        # The program has cancelled the task that ran the block.
        self._was_cancelled = False

    @property
    def held(self) -> bool:
        """True while it is held. Reads the local clock, and sends no request."""
        return self._grant is not None and self._state()[0] is None

    def check(self) -> None:
        """Raises `LockLostError` or `SessionLostError` unless it is held. Sends no request.

        Unlike `held`, it counts as progress for a lock's `max_idle`.
        """
        self._target().progress()
        _unwrap(self._state())

    def _state(self) -> list[Any]:
        """Returns the outcome of a check, which the caller must show to the program."""
        outcome = self._target().check()
        if outcome[0] and outcome[0]["code"] == HANDED_OVER:
            self._warned.add(self._caller())
        return outcome

    def _caller(self) -> object:
        """The running thread or task."""
        raise NotImplementedError

    def _check_owned(self) -> None:
        """As `check`, but passes during a hand-over."""
        failure = self._target().check()[0]
        if not failure or failure["code"] != HANDED_OVER:
            try:
                _unwrap(self._state())
            except LockLostError as error:
                if error.code != HANDED_OVER:
                    raise
                self._warned.discard(self._caller())

    def _is_handing_over(self) -> bool:
        return self._loss is not None and self._loss.code == HANDED_OVER

    def _fresh(self, names: dict[str, object]) -> Self:
        """Returns a lock with the same arguments, except for `names`, that hasn't been taken."""
        arguments = self._arguments | names
        return type(self)(
            self._operation, self._source, self._on_lost, self._interrupts, **arguments
        )

    def _request(self, taker: object) -> dict[str, object]:
        """Returns the arguments of the wait. `taker` is the thread or task that will wait."""
        if self._pid is not None:
            raise RuntimeError("a lock or session can be taken once; ask the client for another")
        self._pid = os.getpid()
        waits = self._arguments.get("timeout") != 0 and not self._arguments.get("skip_if_busy")
        # With a period, the lock's name is longer than the job's.
        may_deadlock = waits and not self._arguments.get("per")
        warning = self._warn_if_nested(taker) if may_deadlock else None
        return {"on": self._source(), "warning": warning, **self._arguments}

    def _wanted(self) -> list[tuple[object, bool]]:
        """The names as the program gave them, each with True if other holders may share it."""
        is_shared = self._arguments.get("shared") or self._arguments.get("permits")
        return [(self._arguments.get("name"), bool(is_shared))]

    def _cluster(self) -> str:
        parent: Any = getattr(self._source, "__self__", None)
        is_client = isinstance(parent, BaseClient)
        return str(parent._settings["endpoints"] if is_client else parent._cluster())

    def _warn_if_nested(self, taker: object) -> str | None:
        """Warns of a certain deadlock. Returns a warning that applies only if the claim queues."""
        warning = None
        for wanted, is_shared in self._wanted():
            name = wanted.encode(errors="replace") if isinstance(wanted, str) else wanted
            if not isinstance(name, bytes):
                continue
            outer = _taken.get((id(taker), self._cluster(), name))
            if outer is None or outer._taker is not taker or not outer.held:
                continue
            claims = outer._granted()["claims"]
            if not is_shared or any(one["exclusive"] for one in claims if one["name"] == name):
                logger().warning(_NESTED, wanted, stack_info=True)
            else:
                warning = _NESTED % (wanted,)
        return warning

    def _adopt(self, taker: object) -> None:
        """Tells the engine that work may run from now on. Raises if a close came first."""
        self._thread = threading.current_thread()
        self._target().set_working(None)
        process().holds.add(self)
        self._taker = taker
        for claim in self._granted()["claims"]:
            _taken[id(taker), self._cluster(), claim["name"]] = self
        self.check()

    def _begin_block(self) -> None:
        self._thread, self._earlier_error = threading.current_thread(), sys.exception()
        self._in_block = True
        self._target().set_working(True)
        if self._granted()["claims"]:
            record_commands()
            self._work = Work(self)
            self._work.begin()
            termination().add(self._work)

    def _end_block(self, error: BaseException | None) -> None:
        """Starts the release. An exception may interrupt this, so it can be repeated."""
        if self._work:
            self._work.end()
        if self._work is None or self._pid != os.getpid():
            return self._end()
        if self._work.is_terminated or (error is not None and self._counts_as_failed(error)):
            self._succeeded = False
        if self._work.has_lost_commands():
            self._work.kill_commands()
        elif self._work.is_terminated:
            end_commands([self._work])
        self._end()
        termination().remove(self._work)

    def _counts_as_failed(self, error: BaseException) -> bool:
        """Judges the exception that ends a block, for the lock's history."""
        is_clean_exit = isinstance(error, SystemExit) and error.code in (None, 0)
        return not is_clean_exit and not isinstance(error, GeneratorExit)

    def _after_release(self, loss: RingfenceError | None) -> None:
        """Ends the block's commands after a loss that only the release has noticed."""
        work = self._work
        # A cycle of references would keep the client open until the next garbage collection.
        self._work = None
        if work and loss and self._interrupts and loss.code != HANDED_OVER:
            work.kill_commands()

    def _on_command(self) -> None:
        """Learns that the block has started a command."""

    def _stop_from_outside(self) -> bool:
        """Stops the block's task or greenlet. Returns False if the caller must raise instead."""
        raise NotImplementedError

    def _belongs_to(self, owner: object) -> bool:
        parent = getattr(self._source, "__self__", None)
        return parent is owner or (isinstance(parent, BaseHold) and parent._belongs_to(owner))

    def _prepare_close(self, is_exit: bool) -> None:
        """Allows a release at once, unless a block or another thread may still work."""
        is_elsewhere = self._thread is not threading.current_thread()
        if is_elsewhere and self._thread in threading.enumerate():
            return
        if is_exit or not self._in_block:
            self._idle_at_exit = is_exit
            self._target().set_working(False)

    def _granted(self) -> dict[str, Any]:
        if self._grant is None:
            raise RuntimeError("this lock or session isn't held yet; use it in a `with` block")
        return self._grant

    def _target(self) -> Handle:
        handle: Handle = self._granted()["handle"]
        return handle

    def _end(self) -> None:
        """Starts the release, and doesn't wait for it."""
        if self._grant is not None and self._pid == os.getpid():
            self._target().end(self._succeeded)
            self._taker = None
            process().holds.discard(self)

    def _record_end(self, outcome: list[Any]) -> bool:
        """Returns True if the end was a loss or a hand-over that the program must hear of."""
        try:
            _unwrap(outcome)
        except RingfenceError as loss:
            self._loss = loss
        if not self._is_handing_over():
            process().holds.discard(self)
            for end in self._transactions.copy():
                end()
        return outcome[0] is not None and not self._idle_at_exit

    def _report_loss(self) -> object:
        if not process().exiting and not self._is_handing_over():
            logger().warning("%s", self._loss)
        with unfenced():
            return self._on_lost(self._loss) if self._on_lost and self._loss else None

    def _resume_exit(self, error: BaseException | None, ours: bool = False) -> None:
        """Raises the exit that the block was carrying out when a loss replaced it with `error`."""
        if not ours and not isinstance(error, Exception | Interrupted):
            return
        for replaced in errors_since(self._earlier_error, error):
            if _is_exit(replaced):
                raise replaced from None

    def _conclude(self, loss: RingfenceError, error: BaseException | None, ours: bool) -> bool:
        """Ends a block after a loss. Returns True to suppress `error`, the block's exception.

        `ours` says that `error` is only the interruption that this loss has caused.
        """
        raise NotImplementedError

    def _absorb(self, error: BaseException | None) -> bool:
        """Ends a block without a loss. Returns True to suppress `error`, the block's exception."""
        return False


class BaseSession(BaseHold):
    @property
    def id(self) -> str:
        """The id that `ringfence session list` shows."""
        return str(self._granted()["session"])

    def _end(self) -> None:
        if self._pid == os.getpid():
            prepare_close(self)
        super()._end()

    def _conclude(self, loss: RingfenceError, error: BaseException | None, ours: bool) -> bool:
        if error is None:
            raise loss
        return False


class BaseClaims(BaseHold):
    """One lock, or several."""

    def progress(self) -> None:
        """Starts the time of `max_idle` again. So do `check`, `sleep`, `kv` and a fence."""
        self._target().progress()

    def _first_claim(self) -> tuple[bytes, int]:
        claim = self._granted()["claims"][0]
        return claim["name"], claim["token"]

    def _conclude(self, loss: RingfenceError, error: BaseException | None, ours: bool) -> bool:
        is_exit = not ours and not isinstance(error, Exception | None)
        if is_exit or isinstance(error, LockLostError):
            return False
        raise loss from error


class BaseLock(BaseClaims):
    @property
    def token(self) -> int:
        """The fencing token. Raises `LockLostError` once the lock is no longer held."""
        self._check_owned()
        return int(self._granted()["token"])

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._arguments['name']!r} held={self.held}>"


class BaseLocks(BaseClaims):
    def token(self, name: Data) -> int:
        """The fencing token of one lock. Raises `LockLostError` once any of them is lost."""
        _unwrap(self._state())
        wanted = name.encode() if isinstance(name, str) else name
        for claim in self._granted()["claims"]:
            if claim["name"] == wanted:
                return int(claim["token"])
        raise KeyError(f"{name!r} isn't one of these locks")

    def _wanted(self) -> list[tuple[object, bool]]:
        lists = [(self._arguments["names"], False), (self._arguments["shared"], True)]
        return [
            (one, shared) for names, shared in lists if isinstance(names, list) for one in names
        ]

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {[name for name, _ in self._wanted()]} held={self.held}>"


class BaseTerm(BaseLock):
    # The messages of the errors that ended this term, and the candidate's term before it.
    _failures: frozenset[str] = frozenset()
    _earlier_failures: frozenset[str] = frozenset()
    # The block has raised while it led, even if the program catches that around the block.
    _has_failed = False
    # The error that the block has passed on to the program, unless that was the program's stop.
    _failure: BaseException | None = None
    _keep_going: KeepGoing = False
    # Tells the campaign's status of the error that has ended this term.
    _note_error: Callable[[BaseException], object] | None = None

    def _keeping_going(self, keep_going: KeepGoing) -> Self:
        # An exception's class is callable too, and would say yes to every error.
        is_function = callable(keep_going) and not isinstance(keep_going, type)
        if not is_function and not isinstance(keep_going, bool):
            raise TypeError(f"`keep_going` must be a boolean or a function, not {keep_going!r}")
        self._keep_going = keep_going
        return self

    def _next(self) -> Self:
        """Returns the candidate's next term, which hasn't been taken."""
        # A forked child can't use its parent's term, so it starts a campaign of its own.
        earlier = self._target() if self._pid == os.getpid() else None
        term = self._fresh({"earlier": earlier, "has_failed": self._has_failed})
        term._earlier_failures = self._failures
        return term._keeping_going(self._keep_going)

    def _is_failure(self, error: BaseException) -> bool:
        """False for the program's own stop. A child task's cancellation is no such stop."""
        if is_cancellation(error):
            return not self._was_cancelled
        return isinstance(error, Exception) or type(error).__module__ in _GREENLET_TIMEOUTS

    def _counts_as_failed(self, error: BaseException) -> bool:
        """A hand-over and the campaign's cancellation are no failures."""
        failure = self._target().check()[0]
        is_handed_over = failure is not None and failure["code"] == HANDED_OVER

        def is_stop(one: BaseException) -> bool:
            if is_cancellation(one):
                return self._was_cancelled or is_handed_over
            is_notice = isinstance(one, Interrupted | LockLostError) and is_handed_over
            return is_notice or type(one).__name__ == "GreenletExit"

        return super()._counts_as_failed(error) and not all(map(is_stop, _leaves(error)))

    def _absorb(self, error: BaseException | None) -> bool:
        if error is None or not all(map(self._is_failure, _leaves(error))):
            return False
        self._has_failed = True
        if self._note_error:
            self._note_error(error)
        name = self._arguments["name"]
        if all(map(_is_outage_or_loss, _leaves(error))):
            self._failures = frozenset(map(str, _leaves(error)))
            # A loss names its token or session. If it recurs, that lock or session comes from
            # outside the campaign, and would end every term.
            if not any(" was lost: " in one for one in self._failures & self._earlier_failures):
                texts = "; ".join(sorted(self._failures))
                logger().warning("an outage or a loss ended a term of %r: %s", name, texts)
                return True
        # No later term would make up for a last save that has failed.
        is_exit = any(map(_is_exit, errors_since(self._earlier_error, error)))
        if is_exit or self._was_cancelled or not self._goes_on_after(_as_exception(error)):
            self._failure = error
            return False
        logger().warning("an error ended a term of %r; the campaign goes on", name, exc_info=error)
        return True

    def _goes_on_after(self, error: Exception) -> bool:
        answer: object = self._keep_going(error) if callable(self._keep_going) else self._keep_going
        if isinstance(answer, CoroutineType):
            answer.close()
            raise TypeError("`keep_going` is asynchronous; pass a plain function")
        return bool(answer)

    def _conclude(self, loss: RingfenceError, error: BaseException | None, ours: bool) -> bool:
        if self._note_error and loss.code != HANDED_OVER:
            self._note_error(loss)
        if ours or error is None:
            return ours
        errors = [one for one in _leaves(error) if not isinstance(one, LockLostError | Interrupted)]
        if not all(map(self._is_failure, errors)):
            return False
        if errors:
            name = self._arguments["name"]
            logger().warning("an error ended a term that was lost, of %r", name, exc_info=error)
        return True


class BaseStream(Generic[T]):
    def __init__(self, handle: Handle, convert: Callable[[Any], T]) -> None:
        self._handle, self._convert = handle, convert
        self._seen = 0
        self._items: deque[T] = deque()

    def _store(self, seen: int, batch: list[Any]) -> None:
        items = [self._convert(item) for item in batch]
        # Two readers that wait at the same time get the same batch.
        if seen == self._seen:
            self._seen += 1
            self._items += items

    def _pop_revision(self) -> list[T]:
        """Takes the rest of the first revision. A batch holds only whole ones."""
        changes = [self._items.popleft()]
        while not getattr(changes[-1], "last", True):
            changes.append(self._items.popleft())
        return changes

    def _stop(self) -> None:
        self._items.clear()
        with suppress(ForkedError):
            run("stop", on=self._handle)


@contextmanager
def allowing_hand_over() -> Iterator[None]:
    try:
        yield
    except LockLostError as error:
        if error.code != HANDED_OVER:
            raise


def errors_since(earlier: BaseException | None, error: BaseException | None) -> list[BaseException]:
    """Lists `error` and the exceptions that it has replaced, without those of `earlier`."""
    seen = set() if earlier is None else set(map(id, errors_since(None, earlier)))
    errors = []
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        errors.append(error)
        error = error.__context__
    return errors


def _leaves(error: BaseException) -> list[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        return [leaf for one in error.exceptions for leaf in _leaves(one)]
    return [error]


def _is_outage_or_loss(error: BaseException) -> bool:
    """A refused login or certificate counts as an outage, because both get renewed."""
    is_login = isinstance(error, RefusedError) and error.reason == "UNIDENTIFIED"
    return is_login or isinstance(error, (*_OUTAGES, LockLostError, SessionLostError))


def is_cancellation(error: BaseException | None) -> bool:
    asyncio = sys.modules.get("asyncio")  # It is slow to import.
    return asyncio is not None and isinstance(error, asyncio.CancelledError)


def _as_exception(error: BaseException) -> Exception:
    if isinstance(error, Exception):
        return error
    wrapper = RuntimeError(f"a part of the work was stopped: {error!r}")
    wrapper.__cause__ = error
    return wrapper


def _is_exit(error: BaseException) -> bool:
    is_greenlets = type(error).__name__ == "GreenletExit"
    return is_greenlets or isinstance(error, SystemExit | KeyboardInterrupt)


def check_ran(result: object) -> None:
    """Refuses the result of a job whose body hasn't run."""
    if isinstance(result, GeneratorType | AsyncGeneratorType):
        raise TypeError("`job` is a generator, so calling it runs nothing; pass a plain function")


def takes_lock(job: Callable[..., object]) -> bool:
    """True if the job of `once` requires an argument."""
    import inspect  # Slow to import, and only `once` needs it.

    if not callable(job):
        raise TypeError(f"`job` must be callable, not {type(job).__name__}")
    try:
        inspect.signature(job).bind()
    except TypeError:
        return True
    except ValueError:
        pass  # Some built-in functions have no signature.
    return False


def listed(names: object) -> object:
    """Copies any collection of names. The engine refuses the rest, such as a single name."""
    is_name = isinstance(names, str | bytes | bytearray | memoryview)
    return list(names) if isinstance(names, Iterable) and not is_name else names
