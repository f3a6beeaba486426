"""Follows one call of `lead`: keeps its status current, and logs its end."""

import os
from typing import Literal, Self, TypeAlias

from ._base import BaseTerm
from ._engine import logger, run
from ._native import Handle
from ._types import Data
from .errors import RingfenceError

CampaignState: TypeAlias = Literal["waiting", "leading", "stopping", "hung", "ended"]


class CampaignStatus:
    """Shows one campaign to other threads and tasks. Pass it to `lead`. It sends no requests."""

    def __init__(self) -> None:
        self._has_ended = False
        self._last_error: BaseException | None = None
        # By process, because a forked child can't use its parent's.
        self._candidacies: dict[int, Handle] = {}

    @property
    def state(self) -> CampaignState:
        """The present state. A health check should fail for "hung" and "ended"."""
        if self._has_ended:
            return "ended"
        state: CampaignState = run("campaign_state", on=self._candidacy())
        return state

    @property
    def last_error(self) -> BaseException | None:
        """The outage or the refusal that keeps the candidate out of the queue.

        Otherwise it is the latest error that ended a term or the campaign. That error stays while
        the candidate leads again.
        """
        try:
            if not self._has_ended:
                run("obstacle", on=self._candidacy())
        except RingfenceError as obstacle:
            return obstacle
        return self._last_error

    def _candidacy(self) -> Handle:
        pid = os.getpid()
        if pid not in self._candidacies:
            self._candidacies.setdefault(pid, run("candidacy"))
        return self._candidacies[pid]

    def _note(self, error: BaseException) -> None:
        self._last_error = error

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.state}>"


class Campaign:
    """Encloses the loop of `lead`. An error of a term's block doesn't pass through that loop."""

    def __init__(self, name: Data, status: CampaignStatus | None) -> None:
        if not isinstance(status, CampaignStatus | None):
            raise TypeError(f"`status` must be a CampaignStatus, not {type(status).__name__}")
        self._name = name
        self._status = status
        self._term: BaseTerm | None = None

    def follow(self, term: BaseTerm) -> None:
        """Notes the term that the candidate will wait for next."""
        self._term = term
        if self._status:
            term._arguments["candidacy"] = self._status._candidacy()
            term._note_error = self._status._note

    def __enter__(self) -> Self:
        if self._status:
            self._status._has_ended = False
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        failure: BaseException | None = error if isinstance(error, Exception) else None
        # Python closes a loop that was left with `GeneratorExit`, or cancels it at its shutdown.
        if failure is None and self._term:
            failure = self._term._failure
        if self._status:
            if failure is not None:
                self._status._note(failure)
            self._status._has_ended = True
        if failure is not None:
            logger().warning("the campaign for %r has ended: %r", self._name, failure)
        else:
            cause = "its client was closed" if error is None else "the program has stopped it"
            logger().info("the campaign for %r has ended: %s", self._name, cause)
