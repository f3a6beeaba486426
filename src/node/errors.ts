// The errors of Ringfence. Bad arguments throw a plain TypeError or RangeError, with a `code`.

/** The base class. `code` names the kind of error, such as `unavailable`. */
export class RingfenceError extends Error {
  constructor(
    message: string,
    readonly code: string,
    readonly metadata: Readonly<Record<string, string>> = {},
  ) {
    super(message);
    this.name = new.target.name;
  }
}

/** No member answered in time, or the cluster has no leader. Nothing was changed. */
export class UnavailableError extends RingfenceError {}

/** The client and the members don't trust each other's certificates. */
export class UntrustedError extends RingfenceError {}

/** The write may still take effect. Repeat it only if it compares the revision. */
export class UnknownOutcomeError extends RingfenceError {}

/** The timeout passed while others held the lock. */
export class WaitTimeoutError extends RingfenceError {}

/** The lock isn't free, and `timeout: 0` said not to wait. */
export class LockHeldError extends RingfenceError {}

/** The lock or the leadership is no longer held. Stop the work that it protects. */
export class LockLostError extends RingfenceError {}

/** The session is over, and its keys and locks are gone. */
export class SessionLostError extends RingfenceError {}

/** The cluster no longer has the history that the call needs. */
export class CompactedError extends RingfenceError {}

/** The cluster refused the request. `metadata` has details, such as `limit` and `actual`. */
export class RefusedError extends RingfenceError {
  /** The cluster's name for the refusal, such as `LIMIT_EXCEEDED`. */
  get reason(): string {
    return this.code;
  }
}
