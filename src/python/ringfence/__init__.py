"""Fenced locks, leader elections, watches and keys.

    with ringfence.Client().lock("nightly-job") as lock:
        lock.kv.put("report/last", "done")  # Refused unless the lock is still held.

`ringfence.aio` has the same names for asyncio.
"""

from ._campaign import CampaignStatus
from ._client import Client, Election, Session
from ._kv import Kv, Stream
from ._locks import Lock, Locks, Term, current_lock
from ._native import VERSION
from ._types import Change, Delete, Entry, Holder, Leader, Put, PutResult, State, TxnResult
from ._view import View
from ._work import unfenced
from .errors import (
    CompactedError,
    ForkedError,
    InvalidArgumentError,
    LockHeldError,
    LockLostError,
    RefusedError,
    RingfenceError,
    SessionLostError,
    UnavailableError,
    UnknownOutcomeError,
    UntrustedError,
    WaitTimeoutError,
)
from .txn import (
    Comparison,
    Operation,
    absent,
    create_revision,
    delete,
    exists,
    get,
    holds,
    mod_revision,
    put,
    value,
    version,
)

__version__ = VERSION

__all__ = [
    "CampaignStatus",
    "Change",
    "Client",
    "CompactedError",
    "Comparison",
    "Delete",
    "Election",
    "Entry",
    "ForkedError",
    "Holder",
    "InvalidArgumentError",
    "Kv",
    "Leader",
    "Lock",
    "LockHeldError",
    "LockLostError",
    "Locks",
    "Operation",
    "Put",
    "PutResult",
    "RefusedError",
    "RingfenceError",
    "Session",
    "SessionLostError",
    "State",
    "Stream",
    "Term",
    "TxnResult",
    "UnavailableError",
    "UnknownOutcomeError",
    "UntrustedError",
    "View",
    "WaitTimeoutError",
    "absent",
    "create_revision",
    "current_lock",
    "delete",
    "exists",
    "get",
    "holds",
    "mod_revision",
    "put",
    "unfenced",
    "value",
    "version",
]
