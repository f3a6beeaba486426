// Fenced transactions on the program's own connection. No driver is a dependency.

import { engine, call, inBackground, run, type Handle } from "./engine";
import { LockLostError } from "./errors";
import type { Database } from "./sql";
import { Gate, isDriver, isRunner, unwrapped } from "./stand-in";
import { identify, notOneConnection, requireOne, rowsOf } from "./wrapper";

export type { Database };

/** One connection of `pg` or `mysql2/promise`, a wrapper of one, or TypeORM's `QueryRunner`. */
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
const busy = new Set<unknown>();
/** The wrappers that have proved to be one connection, with the server's name for it. */
const proven = new WeakMap<object, string>();

/** Returns the object that runs the fence's own statements. Refuses the known pools. */
async function driverOf(given: unknown): Promise<Driver> {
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
  const isOrm = "getRepository" in driver || "connectionManager" in driver;
  if (isOrm || typeof driver.query !== "function") throw notOneConnection();
  return driver;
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

  readonly #probe = (sql: string) => this.step("idle", [sql]);

  /** Returns a value that is the same for all wrappers of the connection. */
  async identity(): Promise<object | string> {
    if (isDriver(this.connection)) return this.connection.connection ?? this.connection;
    return identify(this.#probe, this.database);
  }

  /** Throws unless this is one connection without a transaction. */
  async vouch(identity: object | string): Promise<void> {
    if (this.database === "mysql") await this.#probe(MYSQL_PROBE);
    else if (rowsOf(await this.#probe(POSTGRES_PROBE)).length)
      this.explain("idle", { code: "25001" });
    if (typeof identity === "string" && proven.get(this.connection) !== identity) {
      await requireOne(this.#probe, this.database, identity);
      proven.set(this.connection, identity);
    }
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
  engine().progress(lock.handle);
}

export async function fenced<C extends Connection, T>(
  lock: Holder,
  given: C,
  database: Database,
  work: (connection: C) => T | PromiseLike<T>,
): Promise<T> {
  const sql = run<Statements>("fence", { on: lock.handle, database });
  const real = unwrapped(given);
  const { queryRunner } = Object(real);
  if (queryRunner && queryRunner.manager === real) {
    return fenced(lock, queryRunner, database, (runner) => work(runner.manager));
  }
  const connection = await driverOf(real);
  if (typeof work !== "function") throw new TypeError("the last argument must be a function");
  const transaction = new Transaction(connection, sql.database);
  const [begin, restore] =
    sql.database === "mysql" ? [MYSQL_BEGIN, MYSQL_RESTORE] : [["BEGIN"], []];
  const [key, gate] = [await transaction.identity(), new Gate(sql.database, lock.check)];
  if (busy.has(key)) transaction.explain("idle", { code: "25001" });
  busy.add(key);
  // The database ends the connection of a paused holder. Without a listener, pg ends the process.
  let isBroken = false;
  const listener = () => (isBroken = true);
  connection.on?.("error", listener);
  try {
    await transaction.vouch(key);
    let result: T;
    try {
      await transaction.step("check", [...begin, ...sql.checks, sql.mark]);
      // The check may have waited for a former holder's transaction.
      lock.check();
      engine().progress(lock.handle);
      result = await transaction.whileHeld(lock, async () => {
        const result = await gate.lend(real, work);
        await transaction.step("verify", [sql.verify]);
        return result;
      });
      lock.check();
      await connection.query("COMMIT");
      gate.hasCommitted = true;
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
