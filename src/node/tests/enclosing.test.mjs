// The locks of the enclosing functions fence the client's writes, and no other writes.

import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import * as rf from "ringfence";
import { TestServer, withServer } from "ringfence/testing";

const ttl = 1_800_000;
const REFUSAL = { name: "LockLostError", message: /was lost.*Nothing was written.*`unfenced`/ };
let server, client;
beforeEach(async () => {
  server = await TestServer.start();
  client = server.client();
});
afterEach(() => server.close());

async function refusesWrites(kv) {
  await assert.rejects(kv.put("key", "late"), REFUSAL);
  await assert.rejects(kv.delete("key"), REFUSAL);
  await assert.rejects(kv.delete({ prefix: "k" }), REFUSAL);
  await assert.rejects(kv.txn({ when: [rf.absent("key")], otherwise: [rf.del("key")] }), REFUSAL);
  assert.equal(String(await kv.get("key")), "held");
}

/** Runs `work` under a lock that is lost afterwards. */
async function thenLose(name, work) {
  const block = client.withLock(name, { ttl }, async (lock) => {
    await work(lock);
    await server.lose(lock);
  });
  assert.ifError((await block.then(assert.fail, (loss) => loss)).cause);
}

/** Returns a function that runs `work` in the present context. */
function later(work) {
  let begin;
  const result = new Promise((resolve) => (begin = resolve)).then(work);
  return () => (begin(), result);
}

const KINDS = {
  lock: (work) => client.withLock("a", { ttl }, work),
  set: (work) => client.withLocks(["b"], { ttl, shared: ["a"] }, work),
  once: (work) => client.once("a", { ttl }, work),
  decorator: (work) => client.locked("a", { ttl })(work)(),
  outer: (work) => client.withLock("a", { ttl }, () => client.withLock("b", { ttl }, work)),
  async term(work) {
    const stop = new AbortController();
    const options = { ttl, signal: stop.signal };
    await client.election("a").whileLeading(options, () => work().finally(() => stop.abort()));
  },
};

for (const [kind, hold] of Object.entries(KINDS)) {
  test(`a former holder writes nothing: ${kind}`, async () => {
    const session = await client.session({ ttl });
    let checks;
    async function work() {
      await client.kv.put("key", "held");
      await server.lose("a");
      for (const writer of [client, session, server.client()]) await refusesWrites(writer.kv);
      await rf.unfenced(() => client.kv.put("note", "lost"));
      await refusesWrites(client.kv);
    }
    await hold(() => (checks = work())).catch(() => {});
    await checks;
    assert.equal(String(await client.kv.get("note")), "lost");
    await client.kv.put("key", "outside");
  });
}

test("an inherited fence ends at a release, and stays after a loss", async () => {
  const write = () => client.kv.put("key", "later");
  const beside = later(write);
  const afterRelease = await client.withLock("a", { ttl }, () => later(write));
  let afterLoss, exempt, atAbort;
  await thenLose("a", (lock) => {
    afterLoss = later(write);
    exempt = rf.unfenced(() => later(write));
    lock.signal.addEventListener("abort", () => (atAbort = assert.rejects(write(), REFUSAL)));
  });
  await client.withLock("b", { ttl }, () => {});
  await Promise.all([beside(), afterRelease(), exempt(), atAbort]);
  await assert.rejects(afterLoss(), REFUSAL);
});

test("only the same lock replaces a lost one", async () => {
  const write = (name) => later(() => client.withLock(name, () => client.kv.put("key", name)));
  let same, another;
  await thenLose("a", () => ([same, another] = [write("a"), write("b")]));
  await assert.rejects(another(), REFUSAL);
  await same();
});

test("a lock fences no write to another cluster", () =>
  withServer((other) =>
    thenLose("a", async () => {
      await other.client().kv.put("key", "another cluster");
    }),
  ));

test("a decorated function finds its lock", async () => {
  const token = client.locked("inner", { ttl })(async () => {
    assert.equal(rf.currentLock().token, (await client.holders("inner"))[0].token);
  });
  await client.withLock("outer", { ttl }, async (outer) => {
    await token();
    assert.equal(rf.currentLock(), outer);
  });
  assert.throws(rf.currentLock, /under a lock/);
});
