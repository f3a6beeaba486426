// The conformance suite's driver for the Node package. drivers.py describes its protocol.

import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { CampaignStatus, Client, CompactedError, WaitTimeoutError } from "ringfence";

/**
 * @typedef {{id: string, name: string, value: string}} Target
 * @typedef {{ttl?: number, limit?: number, idle?: number, after?: number}} Numbers
 * @typedef {{on_error?: string, skip?: boolean, user?: string, password_file?: string}} Choices
 * @typedef {Target & Numbers & Choices} Command
 * @typedef {import("ringfence").Lock} Lock
 * @typedef {(_?: unknown) => void} Settle
 */

const client = new Client({ timeout: 60_000 });
/** @type {Record<string, AbortController>} */
const waits = {};
/** @type {Record<string, {lock: Lock, finish: Settle, fail: Settle}>} */
const holds = {};
/** @type {Record<string, CampaignStatus>} */
const statuses = {};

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

/** @type {(id: string, lock: Lock) => Promise<void>} */
const work = async (id, lock) => {
  const reportLoss = () => say(id, "lost", true);
  lock.signal.addEventListener("abort", reportLoss);
  say(id, "acquired", lock.token);
  await new Promise((finish, fail) => (holds[id] = { lock, finish, fail }));
  lock.signal.removeEventListener("abort", reportLoss);
};

/** @type {(client: Client, command: Command, term: Lock) => Promise<void>} */
const unattended = async (client, { id, value }, term) => {
  if (value === "abort") await setTimeout(1000, null, { signal: AbortSignal.abort() });
  if (value === "crash") throw "the job failed";
  while (value === "persist") {
    await client.kv.get("key").then(() => say(id, "working", true), String);
    await term.sleep(5000);
  }
  say(id, "working", true);
  if (value === "sleep") await term.sleep(3_600_000);
  while (term.held) {
    if (value === "progress" || value === "check") term[value]();
    await setTimeout(100);
  }
  await new Promise(() => {});
};

/** @type {(client: Client, command: Command, term: Lock) => Promise<unknown>} */
const step = async (client, command, term) => {
  const { id, name, value, ttl, limit } = command;
  if (["abort", "crash", "sleep", "progress", "check", "stall", "persist"].includes(value)) {
    return unattended(client, command, term);
  }
  /** @type {(lock: Lock) => Promise<void>} */
  const job = async (lock) => {
    say(id, "working", true);
    while (value === "read") await client.kv.get("key").then(() => lock.sleep(100));
    await lock.sleep();
  };
  if (value === "fail") throw new Error("the job failed");
  if (value === "read") return job(term);
  if (value === "return") return;
  while (value === "write") {
    await term.kv.put(`${name}-key`, "");
    say(id, "working", true);
    await term.sleep(100);
  }
  if (value === "swallow") await term.sleep().catch(() => {});
  const options = { ttl: limit ?? ttl, signal: term.signal };
  if (value === "guard") return job(await client.lock(`${name}-job`, options));
  if (value === "once") return client.once(`${name}-job`, options, job);
  return client.withLock(`${name}-job`, options, job);
};

/** @type {Record<string, (command: Command) => Promise<void>>} */
const jobs = {
  async lock({ id, name, ttl, limit }) {
    const { signal } = (waits[id] = new AbortController());
    await client.withLock(name, { ttl, timeout: limit, signal }, (lock) => work(id, lock));
  },
  async lead({ id, name, ttl }) {
    const stop = new AbortController();
    await client.election(name).whileLeading({ ttl, signal: stop.signal }, async (term) => {
      await work(id, term);
      if (term.held) stop.abort();
    });
  },
  async once({ id, name, ttl, skip }) {
    const { signal } = (waits[id] = new AbortController());
    const ran = await client.once(name, { ttl, signal, skipIfBusy: skip }, async (lock) => {
      await work(id, lock);
      signal.throwIfAborted(); // The option ends only the wait.
    });
    say(id, "ran", ran);
  },
  async reenter({ id, name, ttl }) {
    await client.withLock(name, { ttl, shared: true }, async (lock) => {
      await work(id, lock);
      await client.withLock(name, { ttl, shared: true }, () => {});
    });
  },
  async deploy({ id, name, ttl }) {
    const stop = new AbortController();
    const campaigns = [name, `${name}-standby`].map((election) =>
      client.election(election).whileLeading({ ttl, signal: stop.signal }, async (term) => {
        await work(id, term);
        stop.abort();
      }),
    );
    await Promise.all(campaigns);
    await client.close();
    process.exit();
  },
  async serve(command) {
    const { id, name, value, ttl, limit, idle, user, password_file: passwordFile } = command;
    const status = (statuses[id] = new CampaignStatus());
    const needsOwn = value === "read" || user;
    const own = needsOwn ? new Client({ timeout: limit, user, passwordFile }) : client;
    let failures = 0;
    const twice = () => ++failures <= 2;
    const keepGoing = command.on_error === "twice" ? twice : command.on_error === "continue";
    await own
      .election(name)
      .whileLeading({ ttl, keepGoing, status, maxIdle: idle }, async (term) => {
        say(id, "acquired", term.token);
        await step(own, command, term).finally(() => say(id, "stopped", true));
      });
  },
  async batch({ id, name, ttl }) {
    const { signal } = (waits[id] = new AbortController());
    await client.election(name).whileLeading({ ttl, signal }, async (term) => {
      term.signal.addEventListener("abort", () => say(id, "stopping", true));
      await work(id, term);
      await term.kv.put(`${name}-cursor`, "saved");
    });
  },
  async hang({ id, name, ttl, limit }) {
    const job = () =>
      client.withLock(name, { ttl, maxHold: limit }, async (lock) => {
        await work(id, lock);
        say(id, "working", true);
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
      });
    await Promise.all([job(), job()]);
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
  write: ({ id, name, value }) => report(id, "written", client.kv.put(name, value)),
  delete: ({ id, name }) => report(id, "written", client.kv.delete(name)),
  proclaim({ id, value }) {
    const term = /** @type {import("ringfence").Term} */ (holds[id].lock);
    return report(id, "proclaimed", term.proclaim(value));
  },
  async holders({ id, name }) {
    const holders = (await client.holders(name)).map(({ token, value }) => [token, String(value)]);
    say(id, "holders", holders);
  },
  status: ({ id }) => say(id, "status", [statuses[id].state, String(statuses[id].lastError ?? "")]),
  finish: ({ id }) => holds[id].finish(),
  fail: ({ id }) => holds[id].fail(new Error("the job failed")),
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
