"""A live copy of a prefix."""

import os
from collections.abc import Callable, Generator, ItemsView, Iterator, KeysView, Mapping, ValuesView
from contextlib import suppress
from types import MappingProxyType
from typing import Generic, NamedTuple, Self

from ._base import T, Target
from ._engine import logger, run, wait
from ._native import Handle
from ._types import Data
from .errors import RingfenceError


class _Contents(NamedTuple, Generic[T]):
    """One version. Threads replace it whole, so a reader never sees a part of a change."""

    handle: Handle | None
    version: int
    raw: dict[str, bytes]
    values: dict[str, T]
    unreadable: dict[str, Exception]


class BaseView(Mapping[str, T]):
    def __init__(self, target: Target, prefix: Data, decode: Callable[[bytes], T]) -> None:
        if not callable(decode):
            raise TypeError(f"`decode` must be callable, not {type(decode).__name__}")
        self._target, self._prefix, self._decode = target, prefix, decode
        self._handles: dict[int, Handle] = {os.getpid(): run("view", on=target(), prefix=prefix)}
        self._contents: _Contents[T] = _Contents(None, 0, {}, {}, {})
        self._is_closed = False

    @property
    def stale(self) -> bool:
        """True after three seconds without a majority, or if the view has no watch."""
        return self._read()[1]

    @property
    def unreadable(self) -> Mapping[str, Exception]:
        """The keys that are absent because `decode` raised, each with that error."""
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

    def _handle(self) -> Handle:
        """The native view of this process. A forked child loads its own."""
        pid = os.getpid()
        if pid not in self._handles:
            handle = run("view", on=self._target(), prefix=self._prefix)
            if self._is_closed:
                run("view_close", on=handle)
            # In an outage, the child keeps the parent's values and is stale.
            with suppress(RingfenceError):
                wait("view_reach", on=handle)
            self._handles.setdefault(pid, handle)
        return self._handles[pid]

    def _read(self) -> tuple[_Contents[T], bool]:
        old, handle = self._contents, self._handle()
        answer = run("view_read", on=handle, seen=old.version if old.handle is handle else 0)
        if answer["pairs"] is None:
            return old, answer["stale"]
        new: _Contents[T] = _Contents(handle, answer["version"], dict(answer["pairs"]), {}, {})
        for key, raw in new.raw.items():
            if old.raw.get(key) != raw:
                self._decode_into(new, key)
            elif key in old.values:
                new.values[key] = old.values[key]
            else:
                new.unreadable[key] = old.unreadable[key]
        self._contents = new
        return new, answer["stale"]

    def _decode_into(self, contents: _Contents[T], key: str) -> None:
        try:
            contents.values[key] = self._decode(contents.raw[key])
        except Exception as error:
            contents.unreadable[key] = error
            logger().warning("the view of %r can't decode %r: %r", self._prefix, key, error)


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
