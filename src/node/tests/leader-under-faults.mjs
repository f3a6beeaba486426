// Appends its token to a file while it leads. src/python/tests/test_outages.py causes the faults.

import { appendFileSync } from "node:fs";
import { Client } from "ringfence";

const stop = new AbortController();
process.once("SIGTERM", () => stop.abort());
console.log("ready");

const options = { ttl: 1_800_000, signal: stop.signal };
await new Client().election("boss").whileLeading(options, async (term) => {
  const line = `${term.token}\n`;
  try {
    for (;;) {
      appendFileSync("work", line);
      await term.kv.put("state", "working");
      await term.sleep(10);
    }
  } finally {
    await term.kv.put("state", "stopped");
    appendFileSync("work", line);
  }
});
