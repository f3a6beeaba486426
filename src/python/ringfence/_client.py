"""The client, its locks, sessions and elections, for threads."""

from collections.abc import Awaitable, Callable, Generator
from typing import Any, Self, cast, overload

from ._base import (
    BaseClient,
    BaseSession,
    KeepGoing,
    Name,
    Names,
    OnLost,
    T,
    Target,
    check_ran,
    listed,
    takes_lock,
)
from ._campaign import Campaign, CampaignStatus
from ._engine import run, wait
from ._hold import Hold
from ._kv import Kv, Stream
from ._locks import Lock, Locks, Term
from ._types import Change, Data, Holder, Leader, Period, Seconds, to_change, to_holder, to_leader
from ._view import View
from .errors import LockLostError


class Session(BaseSession, Hold):
    """A lease that renews itself. Its locks and bound keys go when it ends."""

    @property
    def kv(self) -> Kv:
        """Keys whose writes take effect once, and can be bound to this session."""
        self.check()
        return Kv(self._target)

    def open(self) -> Self:
        """Opens the session without a block."""
        self._take()
        return self

    def close(self) -> None:
        """Closes the session. Raises `SessionLostError` if it was lost before."""
        self._release()

    def sleep(self, duration: Seconds | None = None) -> None:
        """Sleeps, by default without end. Raises `SessionLostError` as soon as it is over."""
        wait("sleep", on=self._target(), duration=duration)

    def lock(
        self,
        name: Name,
        *,
        timeout: Seconds | None = None,
        shared: bool = False,
        permits: int | None = None,
        value: Data = b"",
        interrupt: bool = True,
        on_lost: OnLost | None = None,
    ) -> Lock:
        """As `Client.lock`, with this session's lease."""
        options = dict(name=name, timeout=timeout, shared=shared, permits=permits, value=value)
        return Lock("lock", self._target, on_lost, interrupt, **options)

    def lock_all(
        self,
        names: Names,
        *,
        shared: Names = (),
        timeout: Seconds | None = None,
        value: Data = b"",
        interrupt: bool = True,
        on_lost: OnLost | None = None,
    ) -> Locks:
        """As `Client.lock_all`, with this session's lease."""
        options = dict(names=listed(names), shared=listed(shared), timeout=timeout, value=value)
        return Locks("lock_all", self._target, on_lost, interrupt, **options)


class Election:
    """An election, for candidates and observers."""

    def __init__(self, target: Target, name: Data) -> None:
        self._target, self._name = target, name

    def lead(
        self,
        value: Data = b"",
        *,
        priority: int | None = None,
        yield_after: Seconds | None = None,
        ttl: Seconds = 10,
        max_hold: Seconds | None = None,
        max_idle: Seconds | None = None,
        owner: str | None = None,
        interrupt: bool = True,
        on_lost: OnLost | None = None,
        keep_going: KeepGoing = False,
        status: CampaignStatus | None = None,
    ) -> Generator[Term, None, None]:
        """Yields a term whenever this candidate leads, until the client is closed.

        The candidate resigns at the end of each round, and campaigns again through any outage.
        Observers see `value`. Of the candidates that wait, the one with the highest `priority`
        leads next. A term ends once a candidate with a higher one has waited for `yield_after`.
        With `keep_going`, any error in a term's block is logged, and ends only the term, unless it
        is an exit or the cancellation of the campaign's own task. A function decides that for each
        error that would end the campaign. `status` shows the campaign to a health check. The other
        arguments are those of `Client.lock`.
        """
        options = dict(name=self._name, value=value, ttl=ttl, owner=owner, max_hold=max_hold)
        options |= dict(priority=priority, yield_after=yield_after, max_idle=max_idle)
        term = Term("campaign", self._target, on_lost, interrupt, **options)
        term._keeping_going(keep_going)
        with Campaign(self._name, status) as campaign:
            while True:
                campaign.follow(term)
                try:
                    try:
                        if not term._take():
                            return
                    except LockLostError:
                        pass  # The term ended before it began.
                    else:
                        yield term
                finally:
                    term._end()
                term = term._next()

    def leader(self) -> Leader | None:
        """Returns the leader, or None if there is none."""
        return to_leader(wait("leader", on=self._target(), name=self._name))

    def observe(self) -> Stream[Leader | None]:
        """Yields the leader now, and after each change of the leader or its value."""
        return Stream(run("observe", on=self._target(), name=self._name), to_leader)


class Client(BaseClient):
    """A client of one cluster. Threads and forked children can share it."""

    @property
    def kv(self) -> Kv:
        """The keys. In a lock's block, a write raises `LockLostError` unless the lock is held.

        A write whose answer is lost raises `UnknownOutcomeError`.
        """
        return Kv(self._target)

    def lock(
        self,
        name: Name,
        *,
        ttl: Seconds = 10,
        timeout: Seconds | None = None,
        max_hold: Seconds | None = None,
        max_idle: Seconds | None = None,
        shared: bool = False,
        permits: int | None = None,
        value: Data = b"",
        owner: str | None = None,
        interrupt: bool = True,
        on_lost: OnLost | None = None,
    ) -> Lock:
        """Returns a lock for one block. It renews itself, and isn't reentrant.

        Args:
            ttl: How long the lock outlives a holder that dies.
            timeout: The longest wait, then `WaitTimeoutError`. 0 tries once (`LockHeldError`).
            max_hold: The longest hold. The lock then counts as lost, and isn't renewed.
            max_idle: The longest time without `progress`. The lock then counts as lost.
            shared: Shares the lock with other shared holders.
            permits: Makes it a semaphore with this many holders at most.
            value: A note that `ringfence lock show` prints.
            owner: Describes the holder. The default is the program and its process id.
            interrupt: Whether a loss interrupts the block at once.
            on_lost: Called with the error when the lock is lost.
        """
        options = dict(name=name, timeout=timeout, shared=shared, permits=permits, value=value)
        options |= dict(ttl=ttl, owner=owner, max_hold=max_hold, max_idle=max_idle)
        return Lock("lock", self._target, on_lost, interrupt, **options)

    def lock_all(
        self,
        names: Names,
        *,
        shared: Names = (),
        ttl: Seconds = 10,
        timeout: Seconds | None = None,
        max_hold: Seconds | None = None,
        max_idle: Seconds | None = None,
        value: Data = b"",
        owner: str | None = None,
        interrupt: bool = True,
        on_lost: OnLost | None = None,
    ) -> Locks:
        """Returns up to 32 locks for one block: all or none, and without deadlock.

        `names` are taken exclusively, and `shared` as shared locks. See `lock` for the rest.
        """
        options = dict(names=listed(names), shared=listed(shared), timeout=timeout, value=value)
        options |= dict(ttl=ttl, owner=owner, max_hold=max_hold, max_idle=max_idle)
        return Locks("lock_all", self._target, on_lost, interrupt, **options)

    def session(
        self, *, ttl: Seconds = 10, owner: str | None = None, on_lost: OnLost | None = None
    ) -> Session:
        """Returns a session for one block."""
        return Session("session", self._target, on_lost, interrupt=False, ttl=ttl, owner=owner)

    def election(self, name: Data) -> Election:
        """Returns the election with this name."""
        return Election(self._target, name)

    def holders(self, name: Data) -> list[Holder]:
        """Returns the holders of a lock, oldest first. Empty if it is free. Fails above 1000."""
        return [to_holder(fields) for fields in wait("holders", on=self._target(), name=name)]

    @overload
    def view(self, prefix: Data, *, keep_last: bool = False) -> View[str]: ...
    @overload
    def view(
        self, prefix: Data, decode: Callable[[bytes], T], *, keep_last: bool = False
    ) -> View[T]: ...
    def view(
        self,
        prefix: Data,
        decode: Callable[[bytes], Any] = bytes.decode,
        *,
        keep_last: bool = False,
    ) -> View[Any]:
        """Loads the keys below a prefix, and keeps them current. Values are text by default.

        With `keep_last`, a key keeps its last good value while `decode` raises for its present one.
        """
        view = View(self._target, prefix, decode, keep_last)
        try:
            wait("view_reach", on=view._handle())
        except BaseException:
            view.close()
            raise
        view.snapshot()
        return view

    def watch(
        self,
        key: Data | None = None,
        *,
        prefix: Data | None = None,
        after: int | None = None,
        claims: bool = True,
    ) -> Stream[Change]:
        """Yields the `State` of a key or a prefix, then each `Put` and `Delete`.

        With `after`, it yields no state, and resumes after that revision: store only those of
        `revisions()`, or of a change that is `last`. `claims=False` leaves out the keys of locks.
        """
        handle = run("watch", on=self._target(), key=key, prefix=prefix, after=after, claims=claims)
        return Stream(handle, to_change)

    def once(
        self,
        name: Data,
        job: Callable[[], object] | Callable[[Lock], object],
        *,
        per: Period | None = None,
        zone: str | None = None,
        ttl: Seconds = 10,
        timeout: Seconds | None = None,
        max_hold: Seconds | None = None,
        max_idle: Seconds | None = None,
        keep: Seconds | None = None,
        skip_if_busy: bool = False,
        owner: str | None = None,
        interrupt: bool = True,
    ) -> bool:
        """Runs `job` under the lock `name`. Returns False if that run has already succeeded.

        The job gets the lock if it requires an argument. If it fails, the next caller repeats it.
        With `per`, the job runs once in each period of the time zone `zone`, by default the local
        one. The cluster remembers a run for `keep`. By default that is for ever, or with `per` for
        three periods and at least 7 days. With `skip_if_busy`, the call also returns False if
        another caller runs the job now.
        """
        options = dict(name=name, ttl=ttl, timeout=timeout, keep=keep, owner=owner)
        options |= dict(max_hold=max_hold, max_idle=max_idle, per=per, zone=zone)
        lock = Lock("once", self._target, None, interrupt, skip_if_busy=skip_if_busy, **options)
        arguments = [lock] if takes_lock(job) else []
        try:
            if not lock._take():
                return False
            with lock:
                result = cast(Callable[..., object], job)(*arguments)
                if isinstance(result, Awaitable):
                    raise TypeError("`job` is asynchronous; use ringfence.aio.Client")
                check_ran(result)
                lock.check()
                lock._succeeded = True
        finally:
            lock._end()
        return True

    def close(self) -> None:
        """Ends this client's watches, campaigns, locks and sessions.

        Blocks that still run lose their locks, and release them when they end.
        """
        self._close_blocking()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
