"""Judges the calls of the drivers' and ORMs' methods, for the stand-ins."""

import re
from typing import Any, NamedTuple

from ._sql import ends_transaction, only_reads

# Methods that begin no statement.
_HARMLESS = re.compile(
    r"__(?!a?enter)|close|fetchall|fetchone|in_|is_|mogrify|nextset|scroll|write_row|read_row"
)
# Methods whose first argument can be SQL, and that argument's names.
_TAKES_SQL = re.compile(r"exec(?!ution)|(cmd_)?query|fetch|scalar|stream|prepare|copy(_expert)?$")
_SQL_NAMES = ("query", "sql", "statement", "operation", "command")
# Methods that write nothing by themselves.
_READS = re.compile(
    r"__a?enter|autocommit|begin|character_set|commit|connection|cursor|ensure_|escape|execution_"
    r"|expire|expunge|fileno|get|insert_id|affected_rows|invalidate|literal|ping|query|refresh"
    r"|reset|rollback|set_|terminate|thread_id|transaction"
)


class Call(NamedTuple):
    real: Any
    name: str
    arguments: tuple[Any, ...]
    keywords: dict[str, Any]

    def is_harmless(self) -> bool:
        # asyncpg's `fetchmany` runs a statement, and a cursor's doesn't.
        is_fetch = self.name == "fetchmany" and hasattr(self.real, "fetchone")
        return is_fetch or bool(_HARMLESS.match(self.name))

    def ends_transaction(self, database: str) -> bool:
        if self.name in ("begin", "commit", "rollback"):
            kind = type(self.real).__name__
            is_savepoint = kind.endswith("Transaction") and kind != "RootTransaction"
            return not (is_savepoint and getattr(self.real, "nested", True))
        if self.name == "autocommit":
            return any([*self.arguments, *self.keywords.values()])
        statement = self._statement()
        return isinstance(statement, str) and ends_transaction(statement, database)

    def only_reads(self, database: str) -> bool:
        if hasattr(self.real, "get_query"):  # A prepared statement of asyncpg.
            return only_reads(self.real.get_query(), database)
        if hasattr(self.real, "with_entities"):  # A query of SQLAlchemy.
            return self.name not in ("update", "delete") and only_reads(str(self.real), database)
        statement = self._statement()
        if isinstance(statement, str) or getattr(statement, "is_select", False):
            return only_reads(str(statement), database)
        return bool(_READS.match(self.name))

    def _statement(self) -> object:
        """Returns the call's SQL, as text unless an ORM has yet to compile it."""
        # The arguments of a prepared statement are values. asyncpg's `cursor` takes SQL.
        is_cursor = self.name == "cursor" and hasattr(self.real, "fetchval")
        if not (is_cursor or _TAKES_SQL.match(self.name)) or hasattr(self.real, "get_query"):
            return None
        named = (self.keywords[name] for name in _SQL_NAMES if name in self.keywords)
        statement: Any = self.arguments[0] if self.arguments else next(named, None)
        if isinstance(statement, bytes | bytearray):
            return statement.decode("latin-1")
        if any(kind.__name__ == "Composable" for kind in type(statement).__mro__):
            # Django keeps the driver's cursor in an attribute.
            inner = getattr(self.real, "cursor", self.real)
            return statement.as_string(self.real if callable(inner) else inner)
        return getattr(statement, "text", statement)
