// Fenced transactions on the program's own connection. No driver is a dependency.

import { call, inBackground, run, type Handle } from "./engine";
import { LockLostError } from "./errors";
import { Gate, isRunner, unwrapped } from "./stand-in";

export type Database = "postgres" | "mysql";

/** One connection of `pg` or `mysql2/promise`, or TypeORM's `QueryRunner`. */
export interface Connection {
  query(sql: string): PromiseLike<unknown>;
}

/** Runs one statement in the caller's transaction. */
export type Execute = (sql: string) => PromiseLike<unknown>;

interface Holder {
  handle: Handle;
  check(): void;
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
  connection?: { stream?: { destroy(error: unknown): void } };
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
/** The time that work has to end after a loss, which keeps its connection usable. */
const GRACE_MS = 2000;

/** The connections that are in a fenced transaction, or about to begin one. */
const busy = new WeakSet<object>();

/**
 * Returns the driver's connection, and an object that all its wrappers share. Refuses unknown
 * objects, whose `query` may take any connection of a pool.
 */
async function driverOf(given: unknown, database: Database): Promise<[Driver, object]> {
  let driver = Object(given);
  if (isRunner(driver)) {
    driver = Object(await driver.connect());
    driver = driver.promise?.() ?? driver;
  }
  if ("totalCount" in driver || "getConnection" in driver) {
    throw new TypeError("a pool spreads statements over connections; take one from it first");
  }
  if ("promise" in driver) {
    throw new TypeError("this connection takes callbacks; pass `connection.promise()`");
  }
  const [name, mark] =
    database === "mysql" ? ["mysql2/promise", "threadId"] : ["pg", "connectionParameters"];
  if (typeof driver.query !== "function" || !(mark in driver)) {
    const advice = "with an ORM, call `lock.fence` inside its transaction";
    throw new TypeError(`\`connection\` must be one connection of ${name}; ${advice}`);
  }
  return [driver, driver.connection ?? driver];
}

class Transaction {
  constructor(
    private readonly connection: Driver,
    private readonly database: Database,
  ) {}

  /** Throws if the engine can explain this error of a step. */
  explain(step: string, error: unknown): void {
    // TypeORM, Sequelize and others wrap the driver's error.
    const { driverError, original, meta, cause } = Object(error);
    const all = [error, driverError, original, meta, cause].map(Object);
    const codes = all.map(({ code, errno }) => `${code} ${errno}`).join(" ");
    const message = all.flatMap(({ message }) => message ?? []).join("\n");
    try {
      run("fence_error", { database: this.database, step, codes, message });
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
    const { rows } = Object(await this.step("idle", [probe]));
    if (this.database === "postgres" && rows?.length !== 0) this.explain("idle", { code: "25001" });
  }

  /** Ends a connection that these statements fail on, because it may still block others. */
  async tidy(statements: string[]): Promise<void> {
    try {
      await this.step("tidy", statements);
    } catch (error) {
      this.cut(error);
    }
  }

  /** Ends the connection, which makes the database roll back. */
  cut(cause: unknown): void {
    const { destroy, end, connection } = this.connection;
    this.connection.on?.("error", () => {});
    // The `destroy` of mysql2 would leave a running statement's promise pending.
    if (connection?.stream)
      connection.stream.destroy(new Error(`the fence has closed it: ${cause}`));
    else Promise.resolve((destroy ?? end)?.call(this.connection)).catch(() => {});
  }

  /** Runs `work`, and ends the connection if the work goes on after its lock was lost. */
  async whileHeld<T>(lock: Holder, work: () => Promise<T>): Promise<T> {
    const done = new AbortController();
    let timer: NodeJS.Timeout | undefined, cause: unknown;
    inBackground("ended", { on: lock.handle }, done.signal).catch((loss: unknown) => {
      if (!done.signal.aborted) timer = setTimeout(() => this.cut((cause = loss)), GRACE_MS);
    });
    try {
      return await work();
    } catch (error) {
      throw cause ?? error;
    } finally {
      done.abort();
      clearTimeout(timer);
    }
  }
}

async function behindGate<C extends object, T>(
  lock: Holder,
  connection: C,
  work: (connection: C) => T | PromiseLike<T>,
): Promise<T> {
  const gate = new Gate(lock.check);
  try {
    const result = await work(gate.standIn(connection));
    gate.check();
    return result;
  } finally {
    await gate.close();
  }
}

/** An empty fenced write tells the lock of a loss that the database has seen first. */
async function noticeLoss(lock: Holder, error: unknown): Promise<void> {
  if (error instanceof LockLostError) await call("txn", { on: lock.handle }).catch(() => {});
}

export async function fence(lock: Holder, execute: Execute, database: Database): Promise<void> {
  const sql = run<Statements>("fence", { on: lock.handle, database });
  function query(statement: string) {
    const result = typeof execute === "function" ? execute(statement) : undefined;
    // A lazy query, such as Knex's, doesn't run unless it is returned.
    if (typeof result?.then === "function") return result;
    throw new TypeError("`execute` must return its statement's promise: (sql) => tx.query(sql)");
  }
  const transaction = new Transaction({ query }, sql.database);
  await transaction.step("join", [sql.mark, sql.verify]);
  try {
    await transaction.step("check", sql.checks);
  } catch (error) {
    // Waiting here would keep the caller from rolling back, and MySQL's row locked.
    void noticeLoss(lock, error);
    throw error;
  }
  // The check may have waited for a former holder's transaction.
  lock.check();
}

export async function fenced<C extends Connection, T>(
  lock: Holder,
  given: C,
  database: Database,
  work: (connection: C) => T | PromiseLike<T>,
): Promise<T> {
  const sql = run<Statements>("fence", { on: lock.handle, database });
  const real = unwrapped(given);
  const [connection, key] = await driverOf(real, sql.database);
  if (typeof work !== "function") throw new TypeError("the last argument must be a function");
  const transaction = new Transaction(connection, sql.database);
  const [begin, restore] =
    sql.database === "mysql" ? [MYSQL_BEGIN, MYSQL_RESTORE] : [["BEGIN"], []];
  if (busy.has(key)) transaction.explain("idle", { code: "25001" });
  busy.add(key);
  // The database ends the connection of a paused holder. Without a listener, pg ends the process.
  let isBroken = false;
  const listener = () => (isBroken = true);
  connection.on?.("error", listener);
  try {
    await transaction.requireIdle();
    let result: T;
    try {
      await transaction.step("check", [...begin, ...sql.checks, sql.mark]);
      // The check may have waited for a former holder's transaction.
      lock.check();
      result = await transaction.whileHeld(lock, async () => {
        const result = await behindGate(lock, real, work);
        await transaction.step("verify", [sql.verify]);
        return result;
      });
      lock.check();
      await connection.query("COMMIT");
    } catch (error) {
      await transaction.tidy(["ROLLBACK", ...restore]);
      await noticeLoss(lock, error);
      throw error;
    }
    await transaction.tidy(restore);
    return result;
  } finally {
    busy.delete(key);
    if (!isBroken) connection.off?.("error", listener);
  }
}
