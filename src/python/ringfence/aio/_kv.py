"""Keys and watches, for asyncio."""

from collections.abc import AsyncGenerator, Sequence
from typing import Self

from .. import txn
from .._base import BaseStream, T, Target
from .._types import Data, Entry, PutResult, TxnResult, to_entry, to_txn_result
from .._work import fences
from ..txn import Comparison, Operation
from ._loop import wait


class Kv:
    """The keys of the cluster. A `str` is encoded as UTF-8, and reads are linearizable."""

    def __init__(self, target: Target) -> None:
        self._target = target

    async def get(self, key: Data) -> bytes | None:
        """Returns the value, or None if the key is absent."""
        value: bytes | None = await wait("get", on=self._target(), key=key)
        return value

    async def entry(self, key: Data) -> Entry | None:
        """Returns the value with its version and revisions, or None if the key is absent."""
        fields = await wait("entry", on=self._target(), key=key)
        return to_entry(fields) if fields else None

    async def list(self, prefix: Data, *, claims: bool = True) -> list[Entry]:
        """Returns all keys with this prefix, in order and at one revision.

        `claims=False` leaves out the keys of locks and elections.
        """
        entries = await wait("list", on=self._target(), prefix=prefix, claims=claims)
        return [to_entry(fields) for fields in entries]

    async def put(
        self, key: Data, value: Data, *, bind: bool = False, sequential: bool = False
    ) -> PutResult:
        """Writes a key. `bind` deletes it with the session; `sequential` appends a counter."""
        operation = txn.put(key, value, bind=bind, sequential=sequential)
        return PutResult(**await wait("write", on=self._target(), under=fences(), **operation))

    async def delete(self, key: Data | None = None, *, prefix: Data | None = None) -> int:
        """Deletes a key, or all keys with a prefix except claims. Returns their number."""
        return int(
            await wait("write", on=self._target(), under=fences(), **txn.delete(key, prefix=prefix))
        )

    async def txn(
        self,
        *,
        when: Sequence[Comparison] = (),
        then: Sequence[Operation] = (),
        otherwise: Sequence[Operation] = (),
    ) -> TxnResult:
        """Does `then` if all comparisons hold, else `otherwise`, in one revision."""
        parts = dict(when=when, then=then, otherwise=otherwise)
        fields = await wait("txn", on=self._target(), under=fences(), **parts)
        return to_txn_result(fields)


class Stream(BaseStream[T]):
    """Changes in order, through any failover. A cancelled read loses none of them."""

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        if not await self._fill():
            raise StopAsyncIteration
        return self._items.popleft()

    async def revisions(self) -> AsyncGenerator[list[T], None]:
        """Yields the changes of each revision together, so that a watch can resume after any."""
        while await self._fill():
            yield self._pop_revision()

    async def _fill(self) -> bool:
        while not self._items:
            seen = self._seen
            batch = await wait("next", on=self._handle, seen=seen)
            if batch is None:
                return False
            self._store(seen, batch)
        return True

    async def close(self) -> None:
        """Ends the stream, and any loop that waits for it."""
        self._stop()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self._stop()
