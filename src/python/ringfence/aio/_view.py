"""A live copy of a prefix, for asyncio."""

from collections.abc import AsyncGenerator, Mapping
from types import MappingProxyType
from typing import Self

from .._base import T
from .._view import BaseView
from ._loop import wait


class View(BaseView[T]):
    """The keys below a prefix, without that prefix. Reads send no request, and need no `await`."""

    async def wait_for(self, revision: int) -> None:
        """Waits until the view shows this revision, such as that of the caller's own write."""
        await wait("view_reach", on=self._handle(), revision=revision)

    async def changes(self) -> AsyncGenerator[Mapping[str, T], None]:
        """Yields a snapshot now and after each change. A slow reader skips to the newest."""
        seen = 0
        while await wait("view_changed", on=self._handle(), seen=seen):
            contents = self._read()[0]
            seen = contents.version
            yield MappingProxyType(contents.values)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()
