// The arguments of calls. All times are milliseconds. The engine checks each option.

/** A key, value or name. A string is encoded as UTF-8. */
export type Data = string | Uint8Array;

export interface ClientOptions {
  /** The members. Default: RINGFENCE_ENDPOINTS, then the local cluster. */
  endpoints?: string | readonly string[];
  /** The path of the members' CAs. Switches TLS on. Default: RINGFENCE_CACERT. */
  cacert?: string;
  /** The path of this client's certificate. Default: RINGFENCE_CERT. */
  cert?: string;
  /** The path of that certificate's key. Default: RINGFENCE_CERT_KEY. */
  certKey?: string;
  /** The path of a token. Default: RINGFENCE_CREDENTIALS, then the one of `ringfence login`. */
  credentials?: string;
  /** With `passwordFile`, the client logs in by itself as this user. Default: RINGFENCE_USER. */
  user?: string;
  /** The path of the user's password. Default: RINGFENCE_PASSWORD_FILE. */
  passwordFile?: string;
  /** Limits one request with its retries, but no wait for a lock or a change. Default: 10 000. */
  timeout?: number;
  /**
   * False saves the session with which the client repeats a write whose answer was lost.
   * Default: RINGFENCE_NUMBERED_WRITES, then true.
   */
  numberedWrites?: boolean;
}

export interface Abortable {
  /** Ends the wait. A claim that waits is withdrawn. */
  signal?: AbortSignal;
}

export interface SessionOptions extends Abortable {
  /** Milliseconds that the lease outlives a holder that dies. At least 500. Default: 10 000. */
  ttl?: number;
  /** Describes the holder. Default: the program and its process id. */
  owner?: string;
}

export interface ClaimOptions extends Abortable {
  /** The longest wait in milliseconds, then `WaitTimeoutError`. 0 tries once: `LockHeldError`. */
  timeout?: number;
  /** Shares the lock with other shared holders. */
  shared?: boolean;
  /** Makes the lock a semaphore with this many holders at most. */
  permits?: number;
  /** A note that `ringfence lock show` prints. */
  value?: Data;
}

export interface LeaseOptions extends SessionOptions {
  /** The longest hold in milliseconds. The lock then counts as lost, and isn't renewed. */
  maxHold?: number;
  /** The longest time without `progress` in milliseconds. The lock then counts as lost. */
  maxIdle?: number;
}

export interface LockOptions extends ClaimOptions, LeaseOptions {}

export interface ClaimsOptions extends Omit<ClaimOptions, "shared" | "permits"> {
  /** Further names, which are taken as shared locks. */
  shared?: Iterable<Data>;
}

export interface LocksOptions extends ClaimsOptions, LeaseOptions {}

export type Period = "minute" | "hour" | "day" | "week" | "month";

export interface OnceOptions extends LeaseOptions, Pick<ClaimOptions, "timeout"> {
  /** Runs the job once in each such period, which is appended to the name. */
  per?: Period;
  /** The periods' time zone, such as "Europe/Berlin". Default: the local one. */
  zone?: string;
  /**
   * Milliseconds for which the cluster remembers the run. By default that is for ever, or with
   * `per` for three periods and at least 7 days.
   */
  keep?: number;
  /** Returns false instead of waiting for another caller that runs the job. */
  skipIfBusy?: boolean;
}

export interface PutOptions {
  /** Deletes the key when the session ends. Needs `session.kv` or `lock.kv`. */
  bind?: boolean;
  /** Appends a counter of twenty digits to the key. */
  sequential?: boolean;
}

export interface ListOptions {
  /** False leaves out the keys of locks and elections. */
  claims?: boolean;
}

export type WatchOptions = ({ key: Data } | { prefix: Data }) &
  ListOptions &
  Abortable & {
    /** Resumes after this revision, without a state. Take it from a change that is `last`. */
    after?: number;
  };

/** A function that runs under a lock or session, with or without options before it. */
export type Work<Options, Held, T> =
  | [work: (held: Held) => T | PromiseLike<T>]
  | [options: Options, work: (held: Held) => T | PromiseLike<T>];

/** Refuses options that a spread would silently drop, such as a number. */
export function checked<Options extends object>(options: Options): Options {
  if (
    typeof options !== "object" ||
    options === null ||
    Array.isArray(options) ||
    options instanceof AbortSignal
  ) {
    throw new TypeError("the options must be an object with named fields");
  }
  const { signal } = options as Abortable;
  if (signal !== undefined && typeof signal?.throwIfAborted !== "function") {
    throw new TypeError("`signal` must be an AbortSignal");
  }
  return options;
}

export function splitWork<Options extends object, Held, T>(
  args: Work<Options, Held, T>,
): [Partial<Options>, (held: Held) => T | PromiseLike<T>] {
  const [options = {}, work] = args.length === 1 ? [{}, args[0]] : args;
  if (typeof work !== "function") throw new TypeError("the last argument must be a function");
  return [checked(options), work];
}
