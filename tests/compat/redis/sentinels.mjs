// ioredis as a Sentinel client, with and without its subscription. See failovers.py.

import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import Redis from "ioredis";

const [members, username, password] = process.argv.slice(2);
const sentinels = members.split(",").map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});
const options = { sentinels, name: "mymaster", username, password, maxRetriesPerRequest: null };
const clients = [false, true].map((failoverDetector) => new Redis({ ...options, failoverDetector }));

/** @param {string} when */
const write = (when) => Promise.all(clients.map((client, place) => client.set(`${when}:ioredis-${place}`, 1)));

await write("before");
console.log("ready");
while (!existsSync("killed")) await sleep(100);
await write("after");
process.exit(0);
