"""Decides when to interrupt a thread or task again that still runs after a loss.

Code that handles the interruption is a clean-up, and may take any time. Code that runs after it has
caught the interruption may be a clean-up too, such as a `finally` after an `except`, or it may be
more work. Nothing tells the two apart, so both get a limited time.
"""

from collections.abc import Iterable
from types import FrameType

from ._engine import logger

# Seconds between two checks of the thread or task.
CHECK_PAUSE = 0.05
# Seconds before the first repetition. Each repetition doubles them, because it makes a loop with a
# bare `except` skip its pause and run its job once more.
GRACE = 2.0


class Patience:
    """Counts the time that one thread or task spends outside recognised clean-ups."""

    def __init__(self) -> None:
        self._interruptions = 0
        self._repetitions = 0
        self._first_error: BaseException | None = None
        self._allowed = GRACE
        self._worked = 0.0
        self._working_since: float | None = None

    def is_over(self, now: float, interruptions: int, errors: list[BaseException]) -> bool:
        """Records a check, and returns True if a repetition is due.

        `interruptions` counts those that have arrived, also from other locks. `errors` are the
        exceptions that the thread or task is handling.
        """
        if interruptions != self._interruptions:
            self._interruptions = interruptions
            self._first_error = None
            # Repetitions during one blocking call arrive as a single interruption.
            self._restart(GRACE * 2 ** min(self._repetitions, interruptions - 1))
        self.pause(now)
        if self._is_cleaning_up(errors):
            return False
        self._working_since = now
        return self._worked >= self._allowed

    def pause(self, now: float) -> None:
        """Stops counting until the next check."""
        if self._working_since is not None:
            self._worked += now - self._working_since
        self._working_since = None

    def back_off(self) -> float:
        """Records a repetition. Returns the seconds that have run out."""
        expired = self._allowed
        self._repetitions += 1
        self._restart(2 * expired)
        return expired

    def _restart(self, allowed: float) -> None:
        self._allowed = allowed
        self._worked = 0.0
        self._working_since = None

    def _is_cleaning_up(self, errors: list[BaseException]) -> bool:
        if errors and self._first_error is None:
            # It may have taken the interruption's place, as the errors of a `TaskGroup` do.
            self._first_error = errors[0]
        # A timeout of asyncio has a cancellation of its own as its cause.
        timeouts = {id(one.__cause__) for one in errors if isinstance(one, TimeoutError)}
        return any(
            one is self._first_error or not (isinstance(one, Exception) or id(one) in timeouts)
            for one in errors
        )


def describe(frames: Iterable[FrameType]) -> str:
    return "".join(
        f'\n  File "{one.f_code.co_filename}", line {one.f_lineno}, in {one.f_code.co_name}'
        for one in frames
    )


def warn_of_repetition(loss: object, seconds: float, place: str) -> None:
    logger().warning(
        "work still runs %g s after its interruption, and gets another (%s); "
        "look for an `except` that doesn't raise it again, or a blocking call:%s",
        seconds,
        loss,
        place,
    )
