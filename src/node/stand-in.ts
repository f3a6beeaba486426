// Stand-ins for a fenced connection. A branch of `Promise.all` can outlive the work that started
// it. Its statements would then run outside the transaction, so the stand-ins refuse them.

import { RingfenceError } from "./errors";
import { endsTransaction, onlyReads, type Database } from "./sql";

/** The methods of pg, mysql2, mariadb and TypeORM's `QueryRunner` that send statements. */
const SENDS = /^(query|queryStream|stream|execute|prepare|batch)$/;
// MySQL commits when another transaction begins.
const ENDS = /^(beginTransaction|commit|rollback|reset|changeUser)$/;
/** The methods of an unknown wrapper that still work after the transaction. */
const TIDIES = /^(release|end|close|destroy|off|removeListener)$/;

/** TypeORM's `QueryRunner`. */
interface Runner {
  connect(): Promise<object>;
  query(...args: unknown[]): unknown;
  manager: { connection: { createEntityManager(runner: object): object } };
}

export function isRunner(connection: object): connection is Runner {
  return "isTransactionActive" in connection && "connect" in connection;
}

/** Whether this is a driver's own connection, and not a wrapper. */
export function isDriver(value: unknown): boolean {
  const object = Object(value);
  return "query" in object && ("connectionParameters" in object || "threadId" in object);
}

const reals = new WeakMap<object, object>();

export function unwrapped<C extends object>(connection: C): C {
  return (reals.get(connection) as C) ?? connection;
}

/** Lets the statements of one transaction through, until that ends. */
export class Gate {
  /** After a commit, the program may still read through the stand-ins. */
  hasCommitted = false;
  #isClosed = false;
  readonly #calls = new Set<Promise<unknown>>();

  constructor(
    private readonly database: Database,
    private readonly checkLock: () => void,
  ) {}

  check(): void {
    if (!this.#isClosed) return;
    const advice = "await all statements inside the work, and don't commit or roll back there";
    const message = `the fenced transaction ended before its work did; ${advice}`;
    throw new RingfenceError(message, "fence_ended");
  }

  /** Runs `work` on a stand-in. Then refuses further statements, and waits for those under way. */
  async lend<C extends object, T>(real: C, work: (db: C) => T | PromiseLike<T>): Promise<T> {
    const restore = isRunner(real) ? this.#enlist(real) : undefined;
    try {
      const result = await work(this.standIn(real));
      this.check();
      return result;
    } finally {
      this.#isClosed = true;
      await Promise.allSettled(this.#calls);
      restore?.();
    }
  }

  /**
   * Tells TypeORM's own runner of the transaction, or its `save` would commit that. Subscribers get
   * this runner too. Returns the function that undoes it.
   */
  #enlist(runner: Runner): () => void {
    const { query } = runner;
    const guarded = (...args: unknown[]) =>
      this.#call("query", args, () => query.apply(runner, args));
    Object.assign(runner, { query: guarded, isTransactionActive: true, transactionDepth: 1 });
    return () => Object.assign(runner, { query, isTransactionActive: false, transactionDepth: 0 });
  }

  #guard(value: unknown): unknown {
    return isDriver(value) ? this.standIn(value as object) : value;
  }

  standIn<C extends object>(real: C): C {
    // A late branch of the work must not change the state of TypeORM's own runner.
    const own = new Map<string | symbol, unknown>();
    const isWrapper = "query" in real && !isDriver(real);
    // A proxy may not replace the methods of a frozen target.
    const standIn: C = new Proxy(Object.isFrozen(real) ? Object.create(real) : real, {
      get: (_, key) => {
        if (own.has(key)) return own.get(key);
        const [value, name] = [Reflect.get(real, key), String(key)];
        if (typeof value !== "function" || key in Object.prototype) return this.#guard(value);
        if (SENDS.test(name) || ENDS.test(name)) {
          return (...args: unknown[]) => this.#call(name, args, () => value.apply(real, args));
        }
        // A runner's other methods send their statements through `this.query`.
        if (isRunner(real)) return value;
        return (...args: unknown[]) => {
          if (isWrapper && typeof key === "string" && !TIDIES.test(key)) this.check();
          const result = value.apply(real, args);
          return result === real ? standIn : this.#guard(result);
        };
      },
      set: (_, key, value) =>
        own.has(key) ? !!own.set(key, value) : Reflect.set(real, key, value),
    });
    if (isRunner(real)) {
      own.set("isTransactionActive", true).set("transactionDepth", 1).set("manager", null);
      own.set("connect", async () => this.#guard(await real.connect()));
      own.set("manager", real.manager.connection.createEntityManager(standIn));
    }
    reals.set(standIn, real);
    return standIn;
  }

  #call(method: string, args: unknown[], send: () => unknown): unknown {
    const { text, sql, submit } = Object(args[0]);
    const statement = text ?? sql ?? args[0];
    const isText = typeof statement === "string";
    if (this.hasCommitted && isText && onlyReads(statement, this.database)) return send();
    this.#isClosed ||= ENDS.test(method) || (isText && endsTransaction(statement, this.database));
    try {
      this.check();
      this.checkLock();
    } catch (error) {
      const callback = args.at(-1);
      if (typeof callback === "function") return queueMicrotask(() => callback(error));
      if (submit) throw error;
      return Promise.reject(error);
    }
    const result = send() as Promise<object> | undefined;
    if (typeof result?.finally !== "function") return result;
    this.#calls.add(result);
    const settled = result.finally(() => this.#calls.delete(result));
    return method === "prepare" ? settled.then((prepared) => this.standIn(prepared)) : settled;
  }
}
