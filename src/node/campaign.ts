// Follows one campaign: keeps its status current, and logs its errors and its end.

import { debuglog, inspect } from "node:util";
import { run, type Handle } from "./engine";
import type { Data, LeaseOptions } from "./options";

const debug = debuglog("ringfence");

export interface LeadOptions extends LeaseOptions {
  /** 0 to 65535. Of the candidates that wait, the one with the highest leads next. */
  priority?: number;
  /** Ends a term once a candidate with a higher priority has waited so many milliseconds. */
  yieldAfter?: number;
  /** The value that observers see, such as this candidate's address. */
  value?: Data;
  /** Ends the campaign, and aborts the signal of the present term. */
  signal?: AbortSignal;
  /** Shows the campaign to a health check. */
  status?: CampaignStatus;
}

export interface WhileLeadingOptions extends LeadOptions {
  /**
   * True makes any error of the work a warning that ends only the term. A function decides that for
   * each error that would end the campaign.
   */
  keepGoing?: boolean | ((error: unknown) => boolean | PromiseLike<boolean>);
}

/** A health check should fail for the last two. */
export type CampaignState = "waiting" | "leading" | "stopping" | "hung" | "ended";

/** The campaign that each status shows. */
const shown = new WeakMap<CampaignStatus, Campaign>();

/** Shows one campaign to a health check. Pass it as the option `status`. It sends no requests. */
export class CampaignStatus {
  get state(): CampaignState {
    return shown.get(this)?.state() ?? "waiting";
  }

  /**
   * The outage or the refusal that keeps the candidate out of the queue. Otherwise it is the latest
   * error that ended a term or the campaign, which stays while the candidate leads again.
   */
  get lastError(): unknown {
    const campaign = shown.get(this);
    return campaign?.obstacle() ?? campaign?.lastError;
  }
}

export class Campaign {
  /** Names the election in messages. */
  readonly label: string;
  /** The engine's part of the status. */
  readonly candidacy = run<Handle>("candidacy", {});
  lastError: unknown;
  /** The engine's status needs the present term, even if work that hangs has become garbage. */
  term?: Handle;
  private readonly stop?: AbortSignal;
  private hasEnded = false;

  constructor(name: Data, { status, signal }: LeadOptions) {
    if (status !== undefined && !(status instanceof CampaignStatus)) {
      throw new TypeError("`status` must be a CampaignStatus");
    }
    if (status) shown.set(status, this);
    this.label = name instanceof Uint8Array ? inspect(Buffer.from(name).toString()) : inspect(name);
    this.stop = signal;
  }

  state(): CampaignState {
    if (this.hasEnded) return "ended";
    const state = run<CampaignState>("campaign_state", { on: this.candidacy });
    return state === "leading" && this.stop?.aborted ? "stopping" : state;
  }

  obstacle(): unknown {
    try {
      return this.hasEnded ? null : run("obstacle", { on: this.candidacy });
    } catch (obstacle) {
      return obstacle;
    }
  }

  warn(warning: string, detail?: string): void {
    process.emitWarning(warning, { type: "RingfenceWarning", detail });
  }

  /** Reports that this error has ended the campaign. */
  fail(error: unknown): void {
    this.hasEnded = true;
    this.lastError = error;
    const cause = error instanceof Error ? String(error) : inspect(error);
    this.warn(`the campaign for ${this.label} has ended: ${cause}`);
  }

  /** Reports the end, unless a failure came first. The program's own stop is no warning. */
  end(): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    debug("the campaign for %s has ended: the program has stopped it", this.label);
  }
}
