// Fenced transactions on the program's own connection. No driver is a dependency.

import { call, run, type Handle } from "./engine";
import { LockLostError } from "./errors";

export type Database = "postgres" | "mysql";

/** One connection of `pg` or `mysql2/promise`. */
export interface Connection {
  query(sql: string): PromiseLike<unknown>;
}

interface Statements {
  database: Database;
  checks: string[];
  mark: string;
  verify: string;
}

/** What the drivers' objects have beside `query`. */
interface Driver extends Connection {
  on?(event: "error", listener: () => void): unknown;
  off?(event: "error", listener: () => void): unknown;
  destroy?(): unknown;
  end?(): unknown;
}

// The two times are equal only in the first statement of a transaction.
const POSTGRES_PROBE = "SELECT 1 WHERE transaction_timestamp() <> statement_timestamp()";
// MySQL refuses this inside a transaction.
const MYSQL_PROBE = "SET TRANSACTION READ WRITE";
// Without autocommit, statements that follow DDL or a deadlock can still be rolled back.
const MYSQL_BEGIN = [
  "SET @ringfence_autocommit = @@autocommit, autocommit = 0",
  "START TRANSACTION",
];
const MYSQL_RESTORE = ["SET autocommit = @ringfence_autocommit"];

/** The connections that are in a fenced transaction, or about to begin one. */
const busy = new WeakSet<Connection>();

function checkConnection(connection: Connection): void {
  if (typeof connection?.query !== "function") {
    throw new TypeError("`connection` must be a connection of pg or mysql2/promise");
  }
  if ("totalCount" in connection || "getConnection" in connection) {
    throw new TypeError("a pool spreads statements over connections; take one from it first");
  }
  if ("promise" in connection) {
    throw new TypeError("this connection takes callbacks; pass `connection.promise()`");
  }
}

class Transaction {
  constructor(
    private readonly connection: Driver,
    private readonly database: Database,
  ) {}

  /** Throws if the engine can explain this error of a step. */
  explain(step: string, error: unknown): void {
    const { code, errno, message = "" } = (error ?? {}) as NodeJS.ErrnoException;
    try {
      run("fence_error", { database: this.database, step, codes: `${code} ${errno}`, message });
    } catch (explanation) {
      throw message ? Object.assign(explanation as Error, { cause: error }) : explanation;
    }
  }

  async step(step: string, statements: string[]): Promise<unknown> {
    try {
      let result;
      for (const statement of statements) result = await this.connection.query(statement);
      return result;
    } catch (error) {
      this.explain(step, error);
      throw error;
    }
  }

  async requireIdle(): Promise<void> {
    const probe = this.database === "mysql" ? MYSQL_PROBE : POSTGRES_PROBE;
    const { rows } = (await this.step("idle", [probe])) as { rows?: unknown[] };
    if (rows?.length) this.explain("idle", { code: "25001" });
  }

  /** Ends a connection that these statements fail on, because it may still block others. */
  async tidy(statements: string[]): Promise<void> {
    try {
      await this.step("tidy", statements);
    } catch {
      const { destroy, end } = this.connection;
      Promise.resolve((destroy ?? end)?.call(this.connection)).catch(() => {});
    }
  }
}

export async function fenced<C extends Connection, T>(
  lock: { handle: Handle; check(): void },
  connection: C,
  database: Database,
  work: (connection: C) => T | PromiseLike<T>,
): Promise<T> {
  const sql = run<Statements>("fence", { on: lock.handle, database });
  checkConnection(connection);
  if (typeof work !== "function") throw new TypeError("the last argument must be a function");
  const transaction = new Transaction(connection, sql.database);
  const [begin, restore] =
    sql.database === "mysql" ? [MYSQL_BEGIN, MYSQL_RESTORE] : [["BEGIN"], []];
  if (busy.has(connection)) transaction.explain("idle", { code: "25001" });
  busy.add(connection);
  // The database ends the connection of a paused holder. Without a listener, pg ends the process.
  let isBroken = false;
  const listener = () => (isBroken = true);
  (connection as Driver).on?.("error", listener);
  try {
    await transaction.requireIdle();
    let result: T;
    try {
      await transaction.step("check", [...begin, ...sql.checks, sql.mark]);
      // The check may have waited for a former holder's transaction.
      lock.check();
      result = await work(connection);
      await transaction.step("verify", [sql.verify]);
      lock.check();
      await connection.query("COMMIT");
    } catch (error) {
      await transaction.tidy(["ROLLBACK", ...restore]);
      // An empty fenced write tells the lock of a loss that the database has seen first.
      if (error instanceof LockLostError) await call("txn", { on: lock.handle }).catch(() => {});
      throw error;
    }
    await transaction.tidy(restore);
    return result;
  } finally {
    busy.delete(connection);
    if (!isBroken) (connection as Driver).off?.("error", listener);
  }
}
