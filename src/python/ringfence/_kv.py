"""Keys and watches, for threads."""

from collections.abc import Generator, Sequence
from typing import Self

from . import txn
from ._base import BaseStream, T, Target
from ._engine import wait
from ._types import Data, Entry, PutResult, TxnResult, to_entry, to_txn_result
from ._work import fences
from .txn import Comparison, Operation


class Kv:
    """The keys of the cluster. A `str` is encoded as UTF-8, and reads are linearizable."""

    def __init__(self, target: Target) -> None:
        self._target = target

    def get(self, key: Data) -> bytes | None:
        """Returns the value, or None if the key is absent."""
        value: bytes | None = wait("get", on=self._target(), key=key)
        return value

    def entry(self, key: Data) -> Entry | None:
        """Returns the value with its version and revisions, or None if the key is absent."""
        fields = wait("entry", on=self._target(), key=key)
        return to_entry(fields) if fields else None

    def list(self, prefix: Data, *, claims: bool = True) -> list[Entry]:
        """Returns all keys with this prefix, in order and at one revision.

        `claims=False` leaves out the keys of locks and elections.
        """
        entries = wait("list", on=self._target(), prefix=prefix, claims=claims)
        return [to_entry(fields) for fields in entries]

    def put(
        self, key: Data, value: Data, *, bind: bool = False, sequential: bool = False
    ) -> PutResult:
        """Writes a key. `bind` deletes it with the session; `sequential` appends a counter."""
        operation = txn.put(key, value, bind=bind, sequential=sequential)
        return PutResult(**wait("write", on=self._target(), under=fences(), **operation))

    def delete(self, key: Data | None = None, *, prefix: Data | None = None) -> int:
        """Deletes a key, or all keys with a prefix except claims. Returns their number."""
        return int(
            wait("write", on=self._target(), under=fences(), **txn.delete(key, prefix=prefix))
        )

    def txn(
        self,
        *,
        when: Sequence[Comparison] = (),
        then: Sequence[Operation] = (),
        otherwise: Sequence[Operation] = (),
    ) -> TxnResult:
        """Does `then` if all comparisons hold, else `otherwise`, in one revision."""
        parts = dict(when=when, then=then, otherwise=otherwise)
        fields = wait("txn", on=self._target(), under=fences(), **parts)
        return to_txn_result(fields)


class Stream(BaseStream[T]):
    """Changes in order, through any failover. An interrupted read loses none of them."""

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        if not self._fill():
            raise StopIteration
        return self._items.popleft()

    def revisions(self) -> Generator[list[T], None, None]:
        """Yields the changes of each revision together, so that a watch can resume after any."""
        while self._fill():
            yield self._pop_revision()

    def _fill(self) -> bool:
        while not self._items:
            seen = self._seen
            batch = wait("next", on=self._handle, seen=seen)
            if batch is None:
                return False
            self._store(seen, batch)
        return True

    def close(self) -> None:
        """Ends the stream, and any loop that waits for it."""
        self._stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._stop()
