"""The exceptions of Ringfence. An argument of the wrong type raises a plain `TypeError`."""

from collections.abc import Mapping
from typing import Any


class RingfenceError(Exception):
    """The base class. `code` names the kind of error, such as `unavailable`."""

    code: str = ""
    metadata: Mapping[str, str] = {}


class InvalidArgumentError(RingfenceError, ValueError):
    """An argument or a setting can't be used."""


class UnavailableError(RingfenceError):
    """No member answered in time, or the cluster has no leader. Nothing was changed."""


class UntrustedError(RingfenceError):
    """The client and the members don't trust each other's certificates."""


class UnknownOutcomeError(RingfenceError):
    """The write may still take effect. Repeat it only if it compares the revision."""


class WaitTimeoutError(RingfenceError, TimeoutError):
    """The timeout passed while others held the lock."""


class LockHeldError(RingfenceError):
    """The lock isn't free, and `timeout=0` said not to wait."""


class LockLostError(RingfenceError):
    """The lock or the leadership is no longer held. Stop the work that it protects."""


class SessionLostError(RingfenceError):
    """The session is over, and its keys and locks are gone."""


class CompactedError(RingfenceError):
    """The cluster no longer has the history that the call needs."""


class ForkedError(RingfenceError):
    """The lock, session or watch belongs to the parent process."""


class RefusedError(RingfenceError):
    """The cluster refused the request. `metadata` has details, such as `limit` and `actual`."""

    @property
    def reason(self) -> str:
        """The cluster's name for the refusal, such as `LIMIT_EXCEEDED`."""
        return self.code


_CLASSES = {kind.__name__: kind for kind in RingfenceError.__subclasses__()}


def _unwrap(outcome: list[Any]) -> Any:
    """Returns the result of a native call, or raises its error."""
    failure, result = outcome
    if failure is None:
        return result
    if failure["class"] == "TypeError":
        raise TypeError(failure["message"])
    kind = _CLASSES.get(failure["class"], RingfenceError)
    error = kind(failure["message"])
    error.code, error.metadata = failure["code"], failure["metadata"]
    raise error
