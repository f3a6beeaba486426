// Tests hold limits, sets of locks, and priorities. No lock is released under running work.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { afterEach, beforeEach, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { LockHeldError, LockLostError, WaitTimeoutError } from "ringfence";
import { TestServer } from "ringfence/testing";

// Longer than the tests may take, so an expiry can't pass for a release.
const ttl = 1_800_000;
let server, client, other;
beforeEach(async () => {
  server = await TestServer.start();
  [client, other] = [server.client(), server.client()];
});
afterEach(() => server.close());

const staysHeld = (name) => assert.rejects(other.lock(name, { timeout: 200 }), WaitTimeoutError);

/** Expects a loss, and fails with the work's own error if it has one. */
async function endsLost(block, message) {
  const loss = await block.then(assert.fail, (error) => error);
  assert.ifError(loss.cause);
  assert.ok(loss instanceof LockLostError, loss);
  assert.match(loss.message, message);
}

test("a hold limit ends the work, and releases after it, even through a close", async () => {
  const work = async (lock) => {
    await assert.rejects(lock.sleep(), LockLostError);
    await staysHeld("a");
    await client.close();
    await staysHeld("a");
  };
  await endsLost(client.withLock("a", { ttl, maxHold: 200 }, work), /longer than its limit/);
  assert.deepEqual(await other.holders("a"), []);
});

test("the history shows a hold limit as a loss", async () => {
  const late = client.withLock("a", { ttl, maxHold: 200 }, (lock) => lock.sleep());
  await assert.rejects(late, LockLostError);
  await client.withLock("a", { ttl, maxHold: ttl }, () => {});
  const words = ["--json", "--timeout=60s", "--endpoints", server.endpoint, "lock", "history"];
  const { holds } = JSON.parse(execFileSync(process.env.RINGFENCE_CLI, words));
  assert.equal(holds.map((hold) => hold.reason).join(), "max-hold");
});

test("hung work loses its lock to the lease", async () => {
  await client.lock("a", { ttl: 3_000, maxHold: 200 });
  await other.withLock("a", () => {});
});

test("sets in opposite orders don't deadlock", async () => {
  const count = (names) =>
    client.withLocks(names, { ttl, shared: ["s"] }, async (locks) => {
      await locks.kv.put("n", `${+(await locks.kv.get("n")) + 1}`);
      assert.equal(locks.token("b"), (await client.holders("b"))[0].token);
      assert.throws(() => locks.token("z"), RangeError);
    });
  const sets = [["a", "b"], ["b", "a"], new Set(["c", "b"])];
  await Promise.all([...sets, ...sets].map(count));
  assert.equal(String(await client.kv.get("n")), "6");
});

test("a set that loses one lock keeps the others until its work ends", async () => {
  const work = async (locks) => {
    await server.lose("b");
    await assert.rejects(locks.sleep(), LockLostError);
    await staysHeld("a");
  };
  await endsLost(client.withLocks(["a", "b"], { ttl }, work), /released by force/);
  await other.withLock("a", () => {});
});

test("bad input takes nothing", async () => {
  await assert.rejects(client.lockAll("ab"), TypeError);
  await assert.rejects(client.lockAll(["a"], { shared: true }), TypeError);
  await assert.rejects(client.lockAll(["a"], { max_hold: 1 }), TypeError);
  for (const names of [[], ["a", "a"], Array.from({ length: 33 }, (_, n) => `${n}`)]) {
    await assert.rejects(client.lockAll(names, { ttl }), RangeError);
  }
  const limited = (session) => session.lock("a", { maxHold: 1_000 });
  await assert.rejects(client.withSession(limited), { name: "RangeError", message: /session/ });
  const campaign = client.election("a").whileLeading({ priority: -1 }, () => {});
  await assert.rejects(campaign, RangeError);
  await client.withLock("b", () =>
    assert.rejects(other.lockAll(["a", "b"], { ttl, timeout: 0 }), LockHeldError),
  );
  while ((await client.kv.list("")).length > 0) await setTimeout(20);
});

test("a leader yields only after its work", async () => {
  const [stop, events] = [new AbortController(), []];
  const { signal } = stop;
  let better;
  const options = { ttl, signal, value: "worse", priority: 1, yieldAfter: 100 };
  await client.election("a").whileLeading(options, async (term) => {
    better ??= other.election("a").whileLeading({ ttl, signal, priority: 2 }, () => {
      events.push("better leads");
      stop.abort();
    });
    events.push(await term.sleep().catch((loss) => /higher priority/.test(loss.message)));
    await setTimeout(200);
    await term.kv.put("saved", `${term.token > 0} ${term.held} ${term.signal.aborted}`);
    events.push(String((await other.election("a").leader()).value));
  });
  await better;
  assert.deepEqual(events, [true, "worse", "better leads"]);
  assert.equal(String(await client.kv.get("saved")), "true false true");
});
