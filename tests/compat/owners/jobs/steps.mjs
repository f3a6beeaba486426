// Jobs that record their steps until the file `resume` exists.

import { appendFileSync, existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

export function take() {
  appendFileSync("record", "step\n");
}

/** @param {AbortSignal} [signal] Without it, the job ignores a loss. */
export async function work(signal) {
  while (!existsSync("resume")) {
    take();
    await setTimeout(50, undefined, { signal });
  }
}

/** Stands for the application of the manual's services, and ignores their signal. */
export async function buildReport() {
  await work();
  return "done";
}
