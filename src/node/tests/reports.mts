// The application code that the examples of docs/node.md import.

import { existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

/** Works until the test creates the file `finish`. Fails while the file `down` exists. */
export async function buildReport(signal: AbortSignal): Promise<string> {
  while (!existsSync("finish")) {
    if (existsSync("down")) throw new Error("the database is down");
    await setTimeout(50, undefined, { signal });
  }
  return "done";
}
