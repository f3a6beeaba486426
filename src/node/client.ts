// The client.

import { decorator, type LockDecorator, type LockName } from "./decorator";
import { Election } from "./election";
import { call, engine, run, type Handle } from "./engine";
import { Kv } from "./kv";
import {
  acquire,
  acquireAll,
  clusterOf,
  clusters,
  holding,
  Lock,
  prepareClose,
  Session,
  type Grant,
  type Locks,
} from "./locks";
import { warnIfNested } from "./nesting";
import {
  checked,
  splitWork,
  type ClientOptions,
  type Data,
  type LockOptions,
  type LocksOptions,
  type OnceOptions,
  type SessionOptions,
  type WatchOptions,
  type Work,
} from "./options";
import { follow, toChange, type Change, type NativeChange } from "./streams";
import { openView, type View, type ViewOptions } from "./view";

export type { LockDecorator };

/** A holder of a lock. */
export interface Holder {
  /** Describes its session. */
  owner: string;
  token: number;
  value: Buffer;
  session: string;
  /** True for a shared lock or a semaphore. */
  shared: boolean;
  /** The time of the grant, by the leader's clock. */
  since: Date;
}

interface Connected {
  handle: Handle;
  settings: { endpoints: string[] };
}

/** For the package's own use. */
export let handleOf: (client: Client) => Handle;

/** A client of one cluster. It keeps the process alive only while a call is under way. */
export class Client {
  private readonly on: Handle;

  static {
    handleOf = (client) => client.on;
  }

  /**
   * The keys. In a function under a lock, a write rejects with `LockLostError` unless the lock is
   * held. A write whose answer is lost rejects with `UnknownOutcomeError`.
   */
  readonly kv: Kv;

  /** Takes options, or just the endpoints. The client connects at its first call. */
  constructor(options: ClientOptions | string | readonly string[] = {}) {
    const isList = typeof options === "string" || Array.isArray(options);
    const { handle, settings } = run<Connected>(
      "connect",
      isList ? { endpoints: options } : options,
    );
    this.on = handle;
    clusters.set(handle, String(settings.endpoints));
    this.kv = new Kv(this.on);
  }

  /** Runs `work` under a lock. Rejects with `LockLostError` after a loss, even if it succeeded. */
  async withLock<T>(name: Data, ...args: Work<LockOptions, Lock, T>): Promise<T> {
    const [options, work] = splitWork(args);
    return await holding(await this.lock(name, options), work);
  }

  /** Takes a lock, for `await using` or `release()`. Locks aren't reentrant. */
  lock(name: Data, options: LockOptions = {}): Promise<Lock> {
    return acquire(this.on, name, options);
  }

  /** As `withLock`, for up to 32 locks at once: all or none, and without deadlock. */
  async withLocks<T>(names: Iterable<Data>, ...args: Work<LocksOptions, Locks, T>): Promise<T> {
    const [options, work] = splitWork(args);
    return await holding(await this.lockAll(names, options), work);
  }

  /** Takes several locks at once, for `await using` or `release()`. */
  lockAll(names: Iterable<Data>, options: LocksOptions = {}): Promise<Locks> {
    return acquireAll(this.on, names, options);
  }

  /**
   * Returns a decorator: each call of the function that it wraps runs under this lock. `name` may
   * be a function, which gets the call's `this` and arguments. `currentLock` returns the lock.
   */
  locked(name: LockName, options: LockOptions = {}): LockDecorator {
    checked(options);
    return decorator(name, (name, work) => this.withLock(name, options, work));
  }

  /** Returns the holders of a lock, oldest first. Empty if it is free. Fails above 1000. */
  async holders(name: Data): Promise<Holder[]> {
    const holders = await call<Holder[]>("holders", { on: this.on, name });
    return holders.map((holder) => ({ ...holder, since: new Date(holder.since) }));
  }

  /** Loads the keys below a prefix, and keeps them current. Values are text by default. */
  view<T = string>(prefix: string, options: ViewOptions<T> = {}): Promise<View<T>> {
    return openView(this.on, prefix, options);
  }

  /** Runs `work` with a session, and closes it. Rejects with `SessionLostError` after a loss. */
  async withSession<T>(...args: Work<SessionOptions, Session, T>): Promise<T> {
    const [options, work] = splitWork(args);
    return await holding(await this.session(options), work);
  }

  /** Opens a session, for `await using` or `close()`. */
  async session(options: SessionOptions = {}): Promise<Session> {
    const { signal, ...rest } = checked(options);
    return new Session(await call("session", { ...rest, on: this.on }, signal), this.on);
  }

  /** Returns the election with this name. */
  election(name: Data): Election {
    return new Election(this.on, name);
  }

  /** Yields the state of a key or a prefix, then each change, through any failover. */
  async *watch(options: WatchOptions): AsyncGenerator<Change, void> {
    for await (const change of follow<NativeChange>("watch", { on: this.on }, options)) {
      yield toChange(change);
    }
  }

  /** As `watch`, but yields the changes of each revision together, so `after` can resume at any. */
  async *watchRevisions(options: WatchOptions): AsyncGenerator<Change[], void> {
    const changes: Change[] = [];
    for await (const change of this.watch(options)) {
      changes.push(change);
      if (change.last) yield changes.splice(0);
    }
  }

  /**
   * Runs a job under the lock `name`. Returns false if that run has already succeeded.
   * If the job fails, the next caller repeats it.
   */
  async once(name: Data, ...args: Work<OnceOptions, Lock, unknown>): Promise<boolean> {
    const [{ signal, ...rest }, job] = splitWork(args);
    // With a period, the lock's name is longer than the job's.
    const mayDeadlock = rest.timeout !== 0 && !rest.skipIfBusy && !rest.per;
    if (mayDeadlock) warnIfNested(clusterOf(this.on), name, false);
    const grant = await call<Grant | null>("once", { ...rest, on: this.on, name }, signal);
    if (grant === null) return false;
    await holding(new Lock(grant, this.on), async (lock) => {
      const result = Object.prototype.toString.call(await job(lock));
      if (result.endsWith("Generator]")) {
        throw new TypeError("the job is a generator, so calling it runs nothing");
      }
      lock.check();
      engine().end(grant.handle, true);
    });
    return true;
  }

  /**
   * Ends this client's watches, campaigns, locks and sessions. Functions that still run under a
   * lock lose it, and release it when they end.
   */
  async close(): Promise<void> {
    prepareClose(this.on, "its client was closed");
    await call("close", { on: this.on });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
