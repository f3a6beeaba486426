"""The database of an example, with the tables and the function that the manual's SQL expects."""

from __future__ import annotations

from pathlib import Path

from drivers import Stage
from sql import Database

ORDERS = "CREATE TABLE orders (id int, state text); INSERT INTO orders VALUES (7, 'new')"
BATCH = """CREATE FUNCTION import_batch() RETURNS text LANGUAGE sql
    AS 'INSERT INTO ledger (token) VALUES (0) RETURNING id::text'"""


class Shop(Database):
    def __init__(self, kind: str, stage: Stage) -> None:
        super().__init__(kind, stage)
        if kind == "postgres":
            self.ask("CREATE DATABASE shop TEMPLATE postgres")
            self.shell[-1] = self.shell[-1].replace("/postgres?", "/shop?")
            self.ask(BATCH)
        self.ask(ORDERS)
        self.install_fence()

    def variables(self, language: str) -> dict[str, str]:
        return {
            "DATABASE_URL": self.addresses.get(language, "").replace("/postgres?", "/shop?"),
            "PGHOST": "127.0.0.1",
            "PGPORT": str(self.port),
            "PGUSER": "postgres",
        }

    def programs(self) -> Path:
        return Path(self.shell[0]).parent

    def fence(self, lock: str, token: int) -> None:
        """Commits a successor's first transaction, from which on the database refuses others."""
        verb = "SELECT" if self.kind == "postgres" else "CALL"
        self.ask(f"START TRANSACTION; {verb} ringfence_fence('{lock}', {token}); COMMIT")

    def writes(self) -> int:
        return self.rows() + self.ask("SELECT count(*) FROM orders WHERE state = 'shipped'")[0]
