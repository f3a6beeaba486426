// Elections, for candidates and observers.

import { inspect } from "node:util";
import { Campaign, type LeadOptions, type WhileLeadingOptions } from "./campaign";
import { call, callUntil, type Handle } from "./engine";
import {
  LockLostError,
  RefusedError,
  SessionLostError,
  UnavailableError,
  UnknownOutcomeError,
  UntrustedError,
} from "./errors";
import { entryOf, Lock, watched, type Grant } from "./locks";
import { splitWork, type Abortable, type Data, type Work } from "./options";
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

/** Unpacks the errors in which `Promise.any`, `await using` and Node's functions wrap others. */
function leaves(error: unknown): unknown[] {
  const wrapper = (error ?? {}) as Partial<AggregateError> & { error?: unknown };
  if (wrapper.name === "AbortError") return [wrapper.cause];
  if (wrapper.name === "SuppressedError") return leaves(wrapper.error);
  if (wrapper.name !== "AggregateError" || !wrapper.errors?.length) return [error];
  return wrapper.errors.flatMap(leaves);
}

/** True if the error only passes on the abort of the term's signal, or the client's close. */
function isAbort(error: unknown, term: Term): boolean {
  const { controller, loss } = entryOf(term);
  const { name, code, cause } = (error ?? {}) as Partial<Error> & { code?: unknown };
  const reasons = [controller.signal.reason, loss].filter((reason) => reason !== undefined);
  if (reasons.includes(error) || reasons.includes(cause)) return true;
  // The last of these is axios' code for an abort.
  if (name === "AbortError" || code === "handed_over" || code === "ERR_CANCELED") return true;
  const wrapped = leaves(error);
  return !wrapped.includes(error) && wrapped.every((one) => isAbort(one, term));
}

/** A refused login or certificate counts as an outage, because both get renewed. */
function isOutageOrLoss(error: unknown): error is Error {
  if (error instanceof RefusedError) return error.reason === "UNIDENTIFIED";
  const outages = [UnavailableError, UnknownOutcomeError, UntrustedError];
  return [...outages, LockLostError, SessionLostError].some((kind) => error instanceof kind);
}

/**
 * Rethrows an error that must end the campaign. Otherwise returns the messages of its outages and
 * losses. `earlier` has those of the term before.
 */
async function absorb(
  campaign: Campaign,
  error: unknown,
  earlier: string[],
  keepGoing: WhileLeadingOptions["keepGoing"],
): Promise<string[]> {
  const errors = leaves(error);
  const failures = errors.every(isOutageOrLoss) ? errors.map(({ message }) => message) : [];
  // A loss names its token or session. If it recurs, that lock or session comes from outside the
  // campaign, and would end every term.
  const recurs = failures.some((one) => one.includes(" was lost: ") && earlier.includes(one));
  if (failures.length > 0 && !recurs) {
    campaign.warn(`an outage or a loss ended a term of ${campaign.label}: ${failures.join("; ")}`);
  } else if (typeof keepGoing === "function" ? await keepGoing(error) : keepGoing) {
    const warning = `an error ended a term of ${campaign.label}; the campaign goes on`;
    campaign.warn(warning, inspect(error));
  } else {
    throw error;
  }
  return failures;
}

export class Election {
  constructor(
    private readonly on: Handle,
    private readonly name: Data,
  ) {}

  /**
   * Runs `work` in each term, until the signal aborts or the client is closed. Ringfence's own
   * outage and loss errors end only the term, as does any error after the term's loss. See
   * `keepGoing` for the others. After `signal` has aborted, the call rejects with any error but
   * that abort.
   */
  async whileLeading(...args: Work<WhileLeadingOptions, Term, unknown>): Promise<void> {
    const [{ keepGoing = false, ...options }, work] = splitWork(args);
    if (typeof keepGoing !== "boolean" && typeof keepGoing !== "function") {
      throw new TypeError("`keepGoing` must be a boolean or a function");
    }
    // These are null unless an error has ended the last term.
    let failures: string[] | null = null;
    const campaign = new Campaign(this.name, options);
    try {
      for await (const term of this.terms(campaign, options, () => failures !== null)) {
        const earlier: string[] = failures ?? [];
        failures = null;
        try {
          await watched(term, work);
        } catch (error) {
          entryOf(term).hasFailed = !isOver(error, term) || !isAbort(error, term);
          // No later term would make up for a last save that has failed.
          if (options.signal?.aborted && !isAbort(error, term)) throw error;
          if (!isOver(error, term)) {
            campaign.lastError = error;
            failures = await absorb(campaign, error, earlier, keepGoing);
          } else if (!isExpected(error, term)) {
            campaign.warn(`an error ended a term that was over, of ${campaign.label}: ${error}`);
          }
        }
      }
    } catch (error) {
      campaign.fail(error);
      throw error;
    } finally {
      campaign.end();
    }
  }

  /** `hasFailed` tells whether an error ended the last term. The engine then pauses longer. */
  private async *terms(
    campaign: Campaign,
    options: LeadOptions,
    hasFailed: () => boolean,
  ): AsyncGenerator<Term, void> {
    const { signal, ...rest } = options;
    delete rest.status;
    const args = { ...rest, on: this.on, name: this.name, candidacy: campaign.candidacy };
    for (;;) {
      const request: object = { ...args, earlier: campaign.term, hasFailed: hasFailed() };
      const grant = await callUntil<Grant>("campaign", request, signal);
      if (grant === null) return;
      campaign.term = grant.handle;
      const term = new Term(grant, this.on, signal);
      entryOf(term).inBlock = true;
      try {
        if (term.held) yield term;
      } finally {
        await term.release().catch((error: unknown) => {
          if (!(error instanceof LockLostError)) throw error;
          campaign.lastError = error;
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
