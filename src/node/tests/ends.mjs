// Ends a job in one of the ways of tests/data/jobs/ends.tsv.

import { Client } from "ringfence";

const [name, kind, end] = process.argv.slice(2);
const client = new Client();
const stop = new AbortController();
const options = { ttl: 1_800_000, maxHold: end === "held too long" ? 3_000 : undefined };

async function work(lock) {
  console.log("token", lock.token);
  if (end === "error") throw new Error("the database is down");
  if (end === "crash") throw undefined;
  if (end === "cancelled") {
    stop.abort();
    stop.signal.throwIfAborted();
  }
  if (end !== "returns") await lock.sleep();
}

if (kind === "once") {
  await client.once(name, options, work);
} else if (kind === "block") {
  await client.withLock(name, options, work);
} else {
  const campaign = { ...options, yieldAfter: 100, signal: stop.signal };
  await client.election(name).whileLeading(campaign, work);
}
