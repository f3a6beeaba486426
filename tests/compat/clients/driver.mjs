// The conformance suite's driver for the Node package. drivers.py describes its protocol.

import { createInterface } from "node:readline";
import { Client, CompactedError, WaitTimeoutError } from "ringfence";

/**
 * @typedef {{id: string, name: string, value: string}} Target
 * @typedef {Target & {ttl?: number, limit?: number, after?: number}} Command
 */

const client = new Client({ timeout: 60_000 });
/** @type {Record<string, AbortController>} */
const waits = {};
/** @type {Record<string, {lock: import("ringfence").Lock, finish: (_?: unknown) => void}>} */
const holds = {};

/** @type {(id: string, event: string, value: unknown) => void} */
const say = (id, event, value) => console.log(JSON.stringify({ id, event, value }));

/** @type {(id: string, event: string, call: Promise<unknown>) => Promise<void>} */
const report = async (id, event, call) => {
  try {
    await call;
    say(id, event, "");
  } catch (error) {
    if (error instanceof CompactedError) say(id, event, "compacted");
    else say(id, event, error instanceof WaitTimeoutError ? "timeout" : String(error));
  }
};

/** @type {(id: string, lock: import("ringfence").Lock) => Promise<void>} */
const work = async (id, lock) => {
  const reportLoss = () => say(id, "lost", true);
  lock.signal.addEventListener("abort", reportLoss);
  say(id, "acquired", lock.token);
  await new Promise((finish) => (holds[id] = { lock, finish }));
  lock.signal.removeEventListener("abort", reportLoss);
};

/** @type {Record<string, (command: Command) => Promise<void>>} */
const jobs = {
  async lock({ id, name, ttl, limit }) {
    const { signal } = (waits[id] = new AbortController());
    await client.withLock(name, { ttl, timeout: limit, signal }, (lock) => work(id, lock));
  },
  async lead({ id, name, ttl }) {
    for await (const term of client.election(name).lead({ ttl })) {
      await work(id, term);
      if (term.held) return;
    }
  },
  async watch({ id, name, after }) {
    for await (const changes of client.watchRevisions({ prefix: name, after })) {
      if (changes[0].type === "state") say(id, "snapshot", changes[0].keys.size);
      else say(id, "change", [changes[0].revision, changes.length]);
    }
  },
};

/** @type {Record<string, (command: Command) => unknown>} */
const actions = {
  check: ({ id }) => say(id, "held", holds[id].lock.held),
  put: ({ id, name, value }) => report(id, "written", holds[id].lock.kv.put(name, value)),
  finish: ({ id }) => holds[id].finish(),
  cancel: ({ id }) => waits[id].abort(),
  close: ({ id }) => report(id, "closed", client.close()),
  count({ id }) {
    /** @type {string[]} */
    const resources = Reflect.get(process, "getActiveResourcesInfo")();
    say(id, "threads", resources.filter((kind) => kind !== "PipeWrap").length);
  },
};

for await (const line of createInterface(process.stdin)) {
  const command = JSON.parse(line);
  if (command.do in jobs) void report(command.id, "ended", jobs[command.do](command));
  else actions[command.do](command);
}
process.exit();
