"""Follows one call of `lead`, and logs its end."""

from typing import Self

from ._base import BaseTerm
from ._engine import logger
from ._types import Data


class Campaign:
    """Encloses the loop of `lead`. An error of a term's block doesn't pass through that loop."""

    def __init__(self, name: Data) -> None:
        self._name = name
        self._term: BaseTerm | None = None

    def follow(self, term: BaseTerm) -> None:
        """Notes the term that the candidate will wait for next."""
        self._term = term

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        failure: BaseException | None = error if isinstance(error, Exception) else None
        if isinstance(error, GeneratorExit) and self._term:
            failure = self._term._failure
        if failure is not None:
            logger().warning("the campaign for %r has ended: %r", self._name, failure)
        else:
            cause = "its client was closed" if error is None else "the program has stopped it"
            logger().info("the campaign for %r has ended: %s", self._name, cause)
