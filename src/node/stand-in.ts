// Stand-ins for a fenced connection. A branch of `Promise.all` can outlive the work that started
// it. Its statements would then run outside the transaction, so the stand-ins refuse them.

import { RingfenceError } from "./errors";

/** The methods of pg, mysql2, mariadb and TypeORM's `QueryRunner` that send statements. */
const SENDS = /^(query|queryStream|stream|execute|prepare|batch)$/;
// MySQL commits when another transaction begins.
const ENDS = /^(beginTransaction|commit|rollback|reset|changeUser)$/;
const ENDING_SQL = /^\s*(begin|start|commit|end|abort|rollback(?!(\s+\w+)?\s+to\b))\b/i;

/** TypeORM's `QueryRunner`. */
interface Runner {
  connect(): Promise<object>;
  manager: { connection: { createEntityManager(runner: object): object } };
}

export function isRunner(connection: object): connection is Runner {
  return "isTransactionActive" in connection && "connect" in connection;
}

const reals = new WeakMap<object, object>();

export function unwrapped<C extends object>(connection: C): C {
  return (reals.get(connection) as C) ?? connection;
}

/** Lets the statements of one transaction through, until that ends. */
export class Gate {
  #isClosed = false;
  readonly #calls = new Set<Promise<unknown>>();

  constructor(private readonly checkLock: () => void) {}

  check(): void {
    if (!this.#isClosed) return;
    const advice = "await all statements inside the work, and don't commit or roll back there";
    const message = `the fenced transaction ended before its work did; ${advice}`;
    throw new RingfenceError(message, "fence_ended");
  }

  /** Refuses further statements, and waits for those under way. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.allSettled(this.#calls);
  }

  standIn<C extends object>(real: C): C {
    // TypeORM must use savepoints instead of its own transactions. The real runner stays as it is.
    const own = new Map<string | symbol, unknown>();
    const standIn: C = new Proxy(real, {
      get: (_, key) => {
        if (own.has(key)) return own.get(key);
        const [value, name] = [Reflect.get(real, key), String(key)];
        if (typeof value !== "function" || key === "constructor") return value;
        if (SENDS.test(name) || ENDS.test(name)) {
          return (...args: unknown[]) => this.#call(name, args, () => value.apply(real, args));
        }
        // A runner's other methods send their statements through `this.query`.
        return isRunner(real) ? value : value.bind(real);
      },
      set: (_, key, value) =>
        own.has(key) ? !!own.set(key, value) : Reflect.set(real, key, value),
    });
    if (isRunner(real)) {
      own.set("isTransactionActive", true).set("transactionDepth", 1).set("manager", null);
      own.set("manager", real.manager.connection.createEntityManager(standIn));
    }
    reals.set(standIn, real);
    return standIn;
  }

  #call(method: string, args: unknown[], send: () => unknown): unknown {
    const { text, sql, submit } = Object(args[0]);
    const statement = text ?? sql ?? args[0];
    const ends = ENDS.test(method) || (typeof statement === "string" && ENDING_SQL.test(statement));
    this.#isClosed ||= ends;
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
