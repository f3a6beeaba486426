// Elections, for candidates and observers.

import { call, callUntil, type Handle } from "./engine";
import { LockLostError } from "./errors";
import { entryOf, Lock, watched, type Grant } from "./locks";
import {
  checked,
  splitWork,
  type Abortable,
  type Data,
  type LeadOptions,
  type Work,
} from "./options";
import { follow } from "./streams";

export interface Leader {
  value: Buffer;
  token: number;
  /** Describes the leader's session. */
  owner: string;
}

/** One period of leadership. */
export class Term extends Lock {
  /** Changes the value that observers see. */
  async proclaim(value: Data): Promise<void> {
    await call("proclaim", { on: this.grant.handle, value });
  }
}

/** True if the term was lost or stopped. Libraries report that with errors of their own. */
function isOver(error: unknown, term: Term): boolean {
  const { controller, isReleased } = entryOf(term);
  if (isReleased) return error instanceof LockLostError;
  return controller.signal.aborted || !term.held;
}

/** True if the error says no more than that the term is over. Node's functions wrap the reason. */
function isExpected(error: unknown, term: Term): boolean {
  const { reason } = entryOf(term).controller.signal;
  const { name, cause } = (error ?? {}) as Partial<Error>;
  const isReason = reason !== undefined && [error, cause].includes(reason);
  return isReason || error instanceof LockLostError || name === "AbortError";
}

export class Election {
  constructor(
    private readonly on: Handle,
    private readonly name: Data,
  ) {}

  /** Runs `work` in each term of `lead`. After a loss, an error ends only the term. */
  async whileLeading(...args: Work<LeadOptions, Term, unknown>): Promise<void> {
    const [options, work] = splitWork(args);
    for await (const term of this.lead(options)) {
      try {
        await watched(term, work);
      } catch (error) {
        if (!isOver(error, term)) throw error;
        if (!isExpected(error, term)) {
          process.emitWarning(`an error ended a term that was over: ${error}`, "RingfenceWarning");
        }
      }
    }
  }

  /**
   * Yields a term whenever this candidate leads, until the signal aborts or the client is closed.
   * The candidate resigns at the end of each round, and campaigns again through any outage.
   */
  async *lead(options: LeadOptions = {}): AsyncGenerator<Term, void> {
    const { signal, ...rest } = checked(options);
    const args = { ...rest, on: this.on, name: this.name };
    for (let hasLed = false; ; hasLed = true) {
      const grant = await callUntil<Grant>("campaign", { ...args, hasLed }, signal);
      if (grant === null) return;
      const term = new Term(grant, this.on, signal);
      entryOf(term).inBlock = true;
      try {
        if (term.held) yield term;
      } finally {
        await term.release().catch((error: unknown) => {
          if (!(error instanceof LockLostError)) throw error;
        });
      }
    }
  }

  /** Returns the leader, or null if there is none. */
  leader(): Promise<Leader | null> {
    return call("leader", { on: this.on, name: this.name });
  }

  /** Yields the leader now, and after each change of the leader or its value. */
  observe(options: Abortable = {}): AsyncGenerator<Leader | null, void> {
    return follow("observe", { on: this.on, name: this.name }, options);
  }
}
