"""A live copy of a prefix."""

import os
from collections.abc import Callable, Generator, ItemsView, Iterator, KeysView, Mapping, ValuesView
from contextlib import suppress
from types import MappingProxyType
from typing import Any, Generic, NamedTuple, Self
from weakref import WeakValueDictionary

from ._base import T, Target
from ._engine import logger, run, wait
from ._native import Handle
from ._types import Data
from .errors import RingfenceError

# Seconds that a forked child waits for its own copy, before it uses its parent's values.
_CHILD_PATIENCE = 0.5
# The children that have waited in vain. Their other views don't wait again.
_impatient: set[int] = set()
_views: WeakValueDictionary[int, "BaseView[Any]"] = WeakValueDictionary()


def _refresh_all() -> None:
    """A parent may not have read its views for hours, and its child needs their present values."""
    for reference in _views.valuerefs():
        if (view := reference()) is not None and os.getpid() in view._handles:
            view._read()


os.register_at_fork(before=_refresh_all)


class _Versions(NamedTuple):
    """A key's stored value. With `keep_last`, earlier values follow, and `created` is set."""

    created: int
    values: list[bytes]


class _Contents(NamedTuple, Generic[T]):
    """One version. Threads replace it whole, so a reader never sees a part of a change."""

    handle: Handle | None
    version: int
    raw: dict[str, _Versions]
    values: dict[str, T]
    unreadable: dict[str, Exception]


class BaseView(Mapping[str, T]):
    def __init__(
        self, target: Target, prefix: Data, decode: Callable[[bytes], T], keep_last: bool
    ) -> None:
        if not callable(decode):
            raise TypeError(f"`decode` must be callable, not {type(decode).__name__}")
        self._target, self._prefix, self._decode = target, prefix, decode
        self._keeps_last = keep_last
        self._handles: dict[int, Handle] = {os.getpid(): self._open()}
        self._contents: _Contents[T] = _Contents(None, 0, {}, {}, {})
        self._is_closed = False
        _views[id(self)] = self

    @property
    def stale(self) -> bool:
        """True after three seconds without a majority, or if the view has no watch."""
        return self._read()[1]

    @property
    def unreadable(self) -> Mapping[str, Exception]:
        """The keys for whose values `decode` raised, each with that error."""
        return MappingProxyType(self._read()[0].unreadable)

    def snapshot(self) -> Mapping[str, T]:
        """Returns all values as of one revision. The result never changes."""
        return MappingProxyType(self._read()[0].values)

    def close(self) -> None:
        """Ends the watch, and any loop over `changes`. The last values stay."""
        self._is_closed = True
        run("view_close", on=self._handle())

    def __getitem__(self, key: str) -> T:
        return self.snapshot()[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self.snapshot())

    def __len__(self) -> int:
        return len(self.snapshot())

    def keys(self) -> KeysView[str]:
        return self.snapshot().keys()

    def values(self) -> ValuesView[T]:
        return self.snapshot().values()

    def items(self) -> ItemsView[str, T]:
        return self.snapshot().items()

    def __repr__(self) -> str:
        return f"<View {self._prefix!r}>"

    def _open(self) -> Handle:
        handle: Handle = run(
            "view", on=self._target(), prefix=self._prefix, keep_last=self._keeps_last
        )
        return handle

    def _handle(self) -> Handle:
        """The native view of this process. A forked child loads its own."""
        pid = os.getpid()
        if pid not in self._handles:
            handle = self._open()
            if self._is_closed:
                run("view_close", on=handle)
            # In an outage, the child keeps the parent's values and is stale.
            with suppress(RingfenceError):
                patience = 0 if pid in _impatient else _CHILD_PATIENCE
                if not wait("view_reach", on=handle, patience=patience):
                    _impatient.add(pid)
            self._handles.setdefault(pid, handle)
        return self._handles[pid]

    def _read(self) -> tuple[_Contents[T], bool]:
        old, handle = self._contents, self._handle()
        answer = run("view_read", on=handle, seen=old.version if old.handle is handle else 0)
        if answer["pairs"] is None:
            return old, answer["stale"]
        raw = {key: _Versions(created, values) for key, created, values in answer["pairs"]}
        new: _Contents[T] = _Contents(handle, answer["version"], raw, {}, {})
        for key, versions in raw.items():
            if old.raw.get(key) != versions:
                self._decode_into(new, old, key)
                continue
            if key in old.values:
                new.values[key] = old.values[key]
            if key in old.unreadable:
                new.unreadable[key] = old.unreadable[key]
        self._contents = new
        return new, answer["stale"]

    def _decode_into(self, new: _Contents[T], old: _Contents[T], key: str) -> None:
        for value in new.raw[key].values:
            try:
                new.values[key] = self._decode(value)
                return
            except Exception as error:
                if new.unreadable.setdefault(key, error) is error:
                    logger().warning("the view of %r can't decode %r: %r", self._prefix, key, error)
        if self._keeps_last and key in old.values and old.raw[key].created == new.raw[key].created:
            new.values[key] = old.values[key]


class View(BaseView[T]):
    """The keys below a prefix, without that prefix. Reads send no request."""

    def wait_for(self, revision: int) -> None:
        """Waits until the view shows this revision, such as that of the caller's own write."""
        wait("view_reach", on=self._handle(), revision=revision)

    def changes(self) -> Generator[Mapping[str, T], None, None]:
        """Yields a snapshot now and after each change. A slow reader skips to the newest."""
        seen = 0
        while wait("view_changed", on=self._handle(), seen=seen):
            contents = self._read()[0]
            seen = contents.version
            yield MappingProxyType(contents.values)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
