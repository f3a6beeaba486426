// Locks and sessions while they are held.

import { addAbortListener, getEventListeners, setMaxListeners } from "node:events";
import { enclosing, enter, type Claim, type Inside } from "./blocks";
import { call, engine, exitHooks, inBackground, unwrap, type Handle } from "./engine";
import { LockLostError, SessionLostError } from "./errors";
import { fence, fenced, type Connection, type Database, type Execute } from "./fenced";
import { Kv } from "./kv";
import { warnIfNested } from "./nesting";
import {
  checked,
  splitWork,
  type ClaimOptions,
  type ClaimsOptions,
  type Data,
  type Work,
} from "./options";

/** The engine's description of a lock or session. */
export interface Grant {
  handle: Handle;
  token: number;
  /** Empty for a session. */
  claims: Claim[];
  /** Names it in errors. */
  subject: string;
  session: string;
}

/** The package's own view of a lock or session that is held. */
export interface Entry {
  handle: Handle;
  /** Its client and, if it has one, its session. */
  owners: Handle[];
  claims: Claim[];
  controller: AbortController;
  /** Its error for a loss. */
  lost(cause: string): Error;
  /** Set by a close, which the engine hears of a moment later. */
  loss?: Error;
  /** A function runs under it, and will release it. */
  inBlock: boolean;
  /** The program has taken the signal, so work that outlives this thread may depend on it. */
  isSignalTaken: boolean;
  /** The program has released it while it was held. */
  isReleased?: boolean;
  /** Resolves when the release is complete. */
  wasLost: Promise<boolean>;
  /** The context of the function that runs under it. */
  inside?: Inside;
  /** That function has failed. */
  hasFailed?: boolean;
}

const entries = new Map<Handle, Entry>();

/** The endpoints of each client. */
export const clusters = new WeakMap<Handle, string>();

export function clusterOf(owner: Handle): string {
  return clusters.get(entries.get(owner)?.owners.at(-1) ?? owner) ?? "";
}

/** The signal's listeners belong to the lock's function, so their writes are fenced too. */
function abort({ controller, inside }: Entry, reason: unknown): void {
  if (inside && !controller.signal.aborted) inside(() => controller.abort(reason));
  else controller.abort(reason);
}

/** Aborts the signals of a client's or session's locks. Those in a block stay until it ends. */
export function prepareClose(owner: Handle, cause: string): void {
  for (const entry of entries.values()) {
    if (entry.isReleased || !entry.owners.includes(owner)) continue;
    entry.loss ??= entry.lost(cause);
    abort(entry, entry.loss);
    engine().setWorking(entry.handle, entry.inBlock);
  }
}

// No JavaScript runs after the exit, but child processes do. An abort only asks them to end.
exitHooks.push(() => {
  const { getActiveResourcesInfo } = process as { getActiveResourcesInfo?: () => string[] };
  const hasChildren = getActiveResourcesInfo?.().includes("ProcessWrap") ?? false;
  for (const entry of entries.values()) {
    const hasListeners = getEventListeners(entry.controller.signal, "abort").length > 0;
    const mayGoOn = hasChildren || (entry.isSignalTaken && hasListeners);
    engine().setWorking(entry.handle, mayGoOn ? null : false);
    entry.controller.abort(entry.lost("the process exits"));
  }
});

/** Rethrows any error but the one that tells a leader to stop while it can still write. */
function allowHandOver(error: unknown): void {
  if (!(error instanceof LockLostError && error.code === "handed_over")) throw error;
}

function requireHeld({ loss, handle }: Entry): void {
  if (loss) throw loss;
  unwrap(engine().check(handle));
}

/** For the package's own use. */
export let entryOf: (hold: Hold) => Entry;

abstract class Hold {
  readonly #entry: Entry;

  static {
    entryOf = (hold) => hold.#entry;
  }

  /** `stop` aborts the signal early, while the lock stays held. */
  constructor(
    protected readonly grant: Grant,
    owner: Handle,
    stop?: AbortSignal,
  ) {
    const { handle, token, claims, subject } = grant;
    const controller = new AbortController();
    const owners = [owner, ...(entries.get(owner)?.owners ?? [])];
    const lost = (cause: string) =>
      token === 0
        ? new SessionLostError(`${subject} was lost: ${cause}`, "session_lost")
        : new LockLostError(`${subject} was lost: ${cause}`, "not_held");
    const wasLost = inBackground("released", { on: handle }).then(
      () => false,
      (error: unknown) => error instanceof LockLostError && error.code !== "handed_over",
    );
    this.#entry = {
      handle,
      owners,
      claims,
      controller,
      lost,
      wasLost,
      inBlock: false,
      isSignalTaken: false,
    };
    entries.set(handle, this.#entry);
    // The engine gives up a grant that nothing checks.
    engine().check(handle);
    setMaxListeners(Infinity, controller.signal);
    const listener = stop && addAbortListener(stop, () => abort(this.#entry, stop.reason));
    void inBackground("stopping", { on: handle })
      .catch((loss: unknown) => abort(this.#entry, loss))
      .then(async () => {
        listener?.[Symbol.dispose]();
        // After a loss that leaves the lease intact, a close must still know of running work.
        await wasLost;
        entries.delete(handle);
      });
  }

  /** Aborts as soon as this is lost or released. Pass it to `fetch`, timers and processes. */
  get signal(): AbortSignal {
    const entry = this.#entry;
    // A worker that is terminated can't abort the signal, so it must leave the lock to its TTL.
    if (!entry.isSignalTaken && !entry.controller.signal.aborted) {
      entry.isSignalTaken = true;
      engine().setWorking(entry.handle, null);
    }
    return entry.controller.signal;
  }

  /** True while it is held. Reads the local clock, and sends no request. */
  get held(): boolean {
    return !this.#entry.loss && engine().check(this.grant.handle)[0] === null;
  }

  /** Keys whose writes take effect once, and only while this is held. */
  get kv(): Kv {
    this.checkOwned();
    return new Kv(this.grant.handle);
  }

  /**
   * Throws `LockLostError` or `SessionLostError` unless it is held. Sends no request. Unlike
   * `held`, it counts as progress for a lock's `maxIdle`.
   */
  check(): void {
    engine().progress(this.grant.handle);
    requireHeld(this.#entry);
  }

  /** Sleeps for milliseconds, by default without end. Rejects as soon as `signal` aborts. */
  async sleep(duration?: number): Promise<void> {
    await call("sleep", { on: this.grant.handle, duration }, this.#entry.controller.signal);
  }

  /** As `check`, but passes during a hand-over. */
  protected checkOwned(): void {
    try {
      requireHeld(this.#entry);
    } catch (error) {
      allowHandOver(error);
    }
  }

  protected async end(): Promise<void> {
    if (this instanceof Session) prepareClose(this.grant.handle, "its session was closed");
    if (this.held) this.#entry.isReleased = true;
    engine().end(this.grant.handle, this.#entry.hasFailed ? false : null);
    try {
      this.check();
    } catch (reason) {
      abort(this.#entry, reason);
    }
    await call("released", { on: this.grant.handle }).catch(allowHandOver);
    if (this.#entry.loss) throw this.#entry.loss;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.end();
  }
}

/** One lock, or several. */
export abstract class Claims extends Hold {
  /**
   * Makes sure that the caller's open transaction can't commit after one of a later holder.
   * `execute` runs one statement there. Await this first in the transaction, and let its errors
   * roll that back.
   */
  fence(execute: Execute, database: Database): Promise<void> {
    return fence({ handle: this.grant.handle, check: () => this.checkOwned() }, execute, database);
  }

  /**
   * Runs `work` in a transaction that can't commit after one of a later holder. A refusal rejects
   * with `LockLostError`. The database needs the output of `ringfence fence sql`. The work gets a
   * stand-in for the connection, which refuses statements once the transaction has ended.
   */
  fenced<C extends Connection, T>(
    connection: C,
    database: Database,
    work: (connection: C) => T | PromiseLike<T>,
  ): Promise<T> {
    const lock = { handle: this.grant.handle, check: () => this.checkOwned() };
    return fenced(lock, connection, database, work);
  }

  /** Starts the time of `maxIdle` again. So do `check`, `sleep`, `kv` and a fence. */
  progress(): void {
    engine().progress(this.grant.handle);
  }

  /** Releases it. Rejects with `LockLostError` if it was lost before. */
  release(): Promise<void> {
    return this.end();
  }
}

/** A lock that is held. It renews itself, even while the event loop is blocked. */
export class Lock extends Claims {
  /** The fencing token. Throws `LockLostError` once the lock is no longer held. */
  get token(): number {
    this.checkOwned();
    return this.grant.token;
  }
}

/** Several locks that were taken at once. Losing one of them counts as losing all. */
export class Locks extends Claims {
  /** The fencing token of one lock. Throws `LockLostError` once any of them is lost. */
  token(name: Data): number {
    requireHeld(entryOf(this));
    const claim = this.grant.claims.find((claim) => claim.name.equals(Buffer.from(name)));
    if (!claim) throw new RangeError(`"${name}" isn't one of these locks`);
    return claim.token;
  }
}

/** A lease that renews itself. Its locks and bound keys go when it ends. */
export class Session extends Hold {
  /** The id that `ringfence session list` shows. */
  get id(): string {
    return this.grant.session;
  }

  /** As `Client.withLock`, with this session's lease. */
  async withLock<T>(name: Data, ...args: Work<ClaimOptions, Lock, T>): Promise<T> {
    const [options, work] = splitWork(args);
    return await holding(await this.lock(name, options), work);
  }

  /** As `Client.lock`, with this session's lease. */
  lock(name: Data, options: ClaimOptions = {}): Promise<Lock> {
    return acquire(this.grant.handle, name, options);
  }

  /** As `Client.withLocks`, with this session's lease. */
  async withLocks<T>(names: Iterable<Data>, ...args: Work<ClaimsOptions, Locks, T>): Promise<T> {
    const [options, work] = splitWork(args);
    return await holding(await this.lockAll(names, options), work);
  }

  /** As `Client.lockAll`, with this session's lease. */
  lockAll(names: Iterable<Data>, options: ClaimsOptions = {}): Promise<Locks> {
    return acquireAll(this.grant.handle, names, options);
  }

  /** Closes the session. Rejects with `SessionLostError` if it was lost before. */
  close(): Promise<void> {
    return this.end();
  }
}

export async function acquire(on: Handle, name: Data, options: ClaimOptions): Promise<Lock> {
  const { signal, ...rest } = checked(options);
  const isShared = Boolean(rest.shared || rest.permits);
  const warning = rest.timeout === 0 ? null : warnIfNested(clusterOf(on), name, isShared);
  return new Lock(await call("lock", { ...rest, on, name, warning }, signal), on);
}

export async function acquireAll(
  on: Handle,
  names: unknown,
  options: ClaimsOptions,
): Promise<Locks> {
  const { signal, ...rest } = checked(options);
  const lists = { names: listed(names), shared: listed(rest.shared) };
  let warning: string | null = null;
  for (const [kind, list] of Object.entries(lists)) {
    if (rest.timeout === 0 || !Array.isArray(list)) continue;
    for (const name of list) {
      warning = warnIfNested(clusterOf(on), name, kind === "shared") ?? warning;
    }
  }
  return new Locks(await call("lock_all", { ...rest, ...lists, on, warning }, signal), on);
}

/** Copies any collection of names. The engine refuses the rest, such as a single name. */
function listed(names: unknown): unknown {
  const isCollection = typeof names === "object" && names !== null && Symbol.iterator in names;
  return isCollection && !ArrayBuffer.isView(names) ? [...(names as Iterable<unknown>)] : names;
}

export function firstClaim(lock: Claims): { name: Buffer; token: number } {
  const [{ name, token }] = entryOf(lock).claims;
  return { name, token };
}

/** Runs `work` in a context that knows its lock. */
export function watched<Held extends Claims | Session, T>(
  held: Held,
  work: (held: Held) => T | PromiseLike<T>,
): T | PromiseLike<T> {
  if (held instanceof Session) return work(held);
  const entry = entryOf(held);
  const { handle, claims, wasLost } = entry;
  entry.inside = enter({ lock: held, handle, cluster: clusterOf(handle), claims }, wasLost);
  // An async function also starts a lazy thenable, such as a query, inside the context.
  return entry.inside(async () => await work(held));
}

/**
 * Returns the lock or term of the innermost function that runs under one, such as a method with
 * `client.locked`. Throws if there is none.
 */
export function currentLock(): Lock {
  const block = enclosing().findLast(({ lock }) => lock instanceof Lock);
  if (!block) throw new Error("this code doesn't run in a function under a lock");
  return block.lock as Lock;
}

/** Runs `work`, then releases. A loss wins over the work's own error, which becomes its cause. */
export async function holding<Held extends Claims | Session, T>(
  held: Held,
  work: (held: Held) => T | PromiseLike<T>,
): Promise<T> {
  let result: T;
  entryOf(held).inBlock = true;
  try {
    held.check();
    result = await watched(held, work);
  } catch (cause) {
    entryOf(held).hasFailed = true;
    await held[Symbol.asyncDispose]().catch((loss: Error) => {
      if (!(cause instanceof LockLostError)) throw Object.assign(loss, { cause });
    });
    throw cause;
  }
  await held[Symbol.asyncDispose]();
  return result;
}
