// Follows one campaign, and logs its errors and its end.

import { debuglog, inspect } from "node:util";
import type { Data } from "./options";

const debug = debuglog("ringfence");

export class Campaign {
  /** Names the election in messages. */
  readonly label: string;
  private hasEnded = false;

  constructor(name: Data) {
    this.label = name instanceof Uint8Array ? inspect(Buffer.from(name).toString()) : inspect(name);
  }

  warn(warning: string, detail?: string): void {
    process.emitWarning(warning, { type: "RingfenceWarning", detail });
  }

  /** Reports that this error has ended the campaign. */
  fail(error: unknown): void {
    this.hasEnded = true;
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
