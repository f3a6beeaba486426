// Node's client keeps its session, ephemeral node and watch while each member is killed. The
// test's runner bounds the waits.
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import zookeeper from "node-zookeeper-client";

const client = zookeeper.createClient(process.argv[2], { sessionTimeout: 40000, retries: 5 });
const call = (method, ...words) => promisify(client[method]).apply(client, words);
client.connect();
await once(client, "connected");

await call("mkdirp", "/node");
const own = await call("create", "/node/own-", zookeeper.CreateMode.EPHEMERAL_SEQUENTIAL);
assert.equal(own, "/node/own-0000000000");
const multi = client.transaction().create("/node/a").setData("/node/a", Buffer.from("one"), 0);
await promisify(multi.commit).call(multi);
await assert.rejects(call("remove", "/node"), { code: zookeeper.Exception.NOT_EMPTY });
const events = [];
assert.equal(String(await call("getData", "/node/a", (event) => events.push(event.name))), "one");

console.log("ready");
while (!existsSync("killed")) await sleep(50);

assert.deepEqual((await call("exists", own)).ephemeralOwner, client.getSessionId());
assert.deepEqual(events, []);
await call("setData", "/node/a", Buffer.from("two"));
assert.deepEqual(events, ["NODE_DATA_CHANGED"]);
assert.deepEqual((await call("getChildren", "/node")).sort(), ["a", "own-0000000000"]);
client.close();
