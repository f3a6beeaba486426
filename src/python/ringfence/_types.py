"""The results of calls."""

from datetime import UTC, datetime, timedelta
from typing import Any, Literal, NamedTuple, TypeAlias

Data: TypeAlias = str | bytes | bytearray | memoryview
Seconds: TypeAlias = float | timedelta
Database: TypeAlias = Literal["postgres", "mysql"]
Period: TypeAlias = Literal["minute", "hour", "day", "week", "month"]


# Programs unpack and compare these tuples, so newer fields are attributes of subclasses.
class _Entry(NamedTuple):
    key: bytes
    value: bytes
    version: int
    create_revision: int
    mod_revision: int
    session: str | None


class Entry(_Entry):
    """A key with its value. `session` is the id of the session that it is bound to."""

    claim: bool = False
    """True if the key belongs to a lock or an election."""


class PutResult(NamedTuple):
    """The revision of a write, and its key, which `sequential` extends."""

    revision: int
    key: bytes


class TxnResult(NamedTuple):
    """True if all comparisons held. Each result is what the `kv` call of that name returns."""

    succeeded: bool
    revision: int
    results: list[PutResult | int | bytes | None]

    def __bool__(self) -> bool:
        return self.succeeded


class Leader(NamedTuple):
    """The leader of an election. `owner` describes its session."""

    value: bytes
    token: int
    owner: str


class Holder(NamedTuple):
    """A holder of a lock. `owner` describes its session, and `since` is the leader's time."""

    owner: str
    token: int
    value: bytes
    session: str
    shared: bool
    since: datetime


class _State(NamedTuple):
    keys: dict[bytes, bytes]
    revision: int


class State(_State):
    """All watched keys. It replaces everything that the watch reported before."""

    claims: frozenset[bytes] = frozenset()
    """The keys that belong to locks and elections."""
    last: bool = True
    """A state is always a whole revision."""


class _Marks:
    claim: bool = False
    """True if the key belongs to a lock or an election."""
    last: bool = True
    """True if no more changes of this revision follow, so that a watch can resume after it."""


class _Put(NamedTuple):
    key: bytes
    value: bytes
    revision: int


class Put(_Put, _Marks):
    """A watched key was written."""


class _Delete(NamedTuple):
    key: bytes
    revision: int


class Delete(_Delete, _Marks):
    """A watched key was deleted."""


Change: TypeAlias = State | Put | Delete


def to_entry(fields: dict[str, Any]) -> Entry:
    is_claim = fields.pop("claim")
    entry = Entry(**fields)
    if is_claim:
        entry.claim = True
    return entry


def to_change(fields: dict[str, Any]) -> Change:
    if fields["type"] == "state":
        state = State(dict(fields["keys"]), fields["revision"])
        state.claims = frozenset(fields["claims"])
        return state
    key, revision = fields["key"], fields["revision"]
    is_put = fields["type"] == "put"
    change = Put(key, fields["value"], revision) if is_put else Delete(key, revision)
    change.claim, change.last = fields["claim"], fields["last"]
    return change


def to_holder(fields: dict[str, Any]) -> Holder:
    since = datetime.fromtimestamp(fields.pop("since") / 1000, UTC)
    return Holder(**fields, since=since)


def to_leader(fields: dict[str, Any] | None) -> Leader | None:
    return Leader(**fields) if fields else None


def to_txn_result(fields: dict[str, Any]) -> TxnResult:
    results = [PutResult(**one) if isinstance(one, dict) else one for one in fields["results"]]
    return TxnResult(fields["succeeded"], fields["revision"], results)
