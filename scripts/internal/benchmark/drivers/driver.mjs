// The driver for Node. ../interfaces/driver.py describes its lines.
import console from "node:console";
import { on, once } from "node:events";
import { createRequire } from "node:module";
import { argv, exit, hrtime, stdin } from "node:process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

const TTL_S = 10;
const VALUE_BYTES = 256;
const STRIDE = 7919;
const WRITER_PAUSE_MS = 10;
// A watched value is the time of its put, or one of these.
const HELLO = 0;
const STOP = 1;

/**
 * @typedef {object} Client
 * @property {(key: string, value: string) => Promise<unknown>} put
 * @property {(name: string, isContended: boolean) => Promise<() => Promise<unknown>>} lock
 * @property {(prefix: string) => AsyncIterable<Buffer>} watch
 * @typedef {{name: string, callers: number, keys: number, durationUs: number, settleUs: number}} Turn
 */

const load = createRequire(import.meta.url);

/** @type {(endpoints: string[]) => Client} */
function ringfence(endpoints) {
  const client = new (load("ringfence").Client)({ endpoints });
  return {
    put: (key, value) => client.kv.put(key, value),
    async lock(name) {
      const lock = await client.lock(name);
      return () => lock.release();
    },
    async *watch(prefix) {
      for await (const change of client.watch({ prefix })) {
        if (change.type === "put") yield change.value;
      }
    },
  };
}

/** @type {(endpoints: string[]) => Client} */
function etcd(hosts) {
  const client = new (load("etcd3").Etcd3)({ hosts });
  return {
    put: (key, value) => client.put(key).value(value).exec(),
    async lock(name, isContended) {
      if (isContended) {
        // This client's lock fails instead of waiting. Only its election has a queue.
        const campaign = client.election(name, TTL_S).campaign("waiter");
        await once(campaign, "elected");
        return () => campaign.resign();
      }
      const lock = await client.lock(name).ttl(TTL_S).acquire();
      return () => lock.release();
    },
    async *watch(prefix) {
      const watcher = await client.watch().prefix(prefix).create();
      try {
        for await (const [event] of on(watcher, "put")) yield event.value;
      } finally {
        await watcher.cancel();
      }
    },
  };
}

const client = (argv[2] === "ringfence" ? ringfence : etcd)(argv[3].split(","));
const nowUs = () => Number(hrtime.bigint() / 1000n);
/** @type {(number: number) => string} */
const valueOf = (number) => String(number).padStart(VALUE_BYTES, "0");
/** @type {(turn: Turn, work: (caller: number) => Promise<void>) => Promise<unknown>} */
const everyCaller = (turn, work) =>
  Promise.all(Array.from({ length: turn.callers }, (_, caller) => work(caller)));
/** @type {number[]} */
let samples = [];

/** @type {(turn: Turn, operation: (caller: number, step: number) => Promise<unknown>) => Promise<unknown>} */
function repeat(turn, operation) {
  const endUs = nowUs() + turn.durationUs;
  return everyCaller(turn, async (caller) => {
    for (let step = caller; step === caller || nowUs() < endUs; step += turn.callers) {
      const begun = nowUs();
      await operation(caller, step);
      samples.push(nowUs() - begun);
    }
  });
}

/** @type {Record<string, (turn: Turn) => Promise<unknown>>} */
const workloads = {
  put(turn) {
    const value = valueOf(0);
    return repeat(turn, (_, step) => {
      const number = String((step * STRIDE) % turn.keys);
      return client.put(`keys/${number.padStart(8, "0")}`, value);
    });
  },

  lock(turn) {
    return repeat(turn, async (caller) => (await client.lock(`${turn.name}-${caller}`, false))());
  },

  async handoff(turn) {
    const endUs = nowUs() + turn.durationUs;
    let releasedUs = 0;
    do {
      const release = await client.lock(turn.name, true);
      const waiters = everyCaller(turn, async () => {
        const release = await client.lock(turn.name, true);
        samples.push(nowUs() - releasedUs);
        releasedUs = nowUs();
        await release();
      });
      await sleep(turn.settleUs / 1000);
      releasedUs = nowUs();
      await release();
      await waiters;
    } while (nowUs() < endUs);
  },

  async watch(turn) {
    const listening = new Set();
    const watchers = everyCaller(turn, async (caller) => {
      for await (const value of client.watch(`${turn.name}/`)) {
        const number = Number(String(value));
        listening.add(caller);
        if (number === STOP) return;
        if (number !== HELLO) samples.push(nowUs() - number);
      }
    });
    /** @type {(number: number) => Promise<void>} */
    const write = async (number) => {
      await client.put(`${turn.name}/key`, valueOf(number));
      await sleep(WRITER_PAUSE_MS);
    };
    while (listening.size < turn.callers) await write(HELLO);
    const endUs = nowUs() + turn.durationUs;
    while (nowUs() < endUs) await write(nowUs());
    await write(STOP);
    await watchers;
  },
};

for await (const line of createInterface({ input: stdin })) {
  const [workload, name, ...numbers] = line.split(" ");
  const [callers, keys, durationUs, settleUs] = numbers.map(Number);
  const begun = nowUs();
  samples = [];
  await workloads[workload]({ name, callers, keys, durationUs, settleUs });
  console.log(nowUs() - begun, samples.join(" "));
}
exit();
