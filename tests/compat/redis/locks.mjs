// node-redlock through the proxy, and redis-semaphore as a Sentinel client. See programs.py.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import Redis from "ioredis";
import { Semaphore } from "redis-semaphore";
import Redlock from "redlock";

const TTL_MS = 600_000;
const [proxy, members] = process.argv.slice(2);
const sentinels = members.split(",").map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});

/** ioredis reports each broken connection, and reconnects. @param {Redis} redis */
const quiet = (redis) => redis.on("error", () => {});
/** @param {number} retryCount */
const redlock = (retryCount) => new Redlock([quiet(new Redis(`redis://${proxy}`))], { retryCount, retryDelay: 20 });
const semaphore = () =>
  new Semaphore(quiet(new Redis({ sentinels, name: "mymaster" })), "node", 2, { lockTimeout: TTL_MS });

const names = ["redlock-1", "redlock-2"];
const [rival, rivalSemaphore] = [redlock(0), semaphore()];
let lock = await redlock(0).acquire(names, TTL_MS);
const permits = [semaphore(), semaphore()];
for (const permit of permits) assert.ok(await permit.tryAcquire());
console.log("ready");
do {
  await assert.rejects(rival.acquire(names.slice(1), TTL_MS));
  assert.equal(await rivalSemaphore.tryAcquire().catch(() => false), false);
  await sleep(50);
} while (!existsSync("killed"));

lock = await lock.extend(TTL_MS);
await lock.release();
await permits[0].release();
assert.ok(await rivalSemaphore.tryAcquire());

let inside = 0;
/** @param {Redlock} own */
async function contend(own) {
  for (let round = 0; round < 3; round++)
    await own.using(names, TTL_MS, async () => {
      assert.equal(++inside, 1);
      await sleep(5);
      inside--;
    });
}
await Promise.all([-1, -1, -1].map(redlock).map(contend));
process.exit(0);
