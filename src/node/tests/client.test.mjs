// Tests the installed package. `scripts/packages test -k node` provides the cluster.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createRequire } from "node:module";
import { beforeEach, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import * as rf from "ringfence";

assert.ok(process.env.RINGFENCE_ENDPOINTS, "these tests need a cluster of their own");

// Longer than the tests may take, so an expiry can't pass for a release.
const ttl = 1_800_000;
const require = createRequire(import.meta.url);
const client = new rf.Client({ timeout: 180_000 });
let name;
beforeEach(() => {
  name = randomUUID();
});

function revoke({ token }) {
  const words = `--timeout 60s lock release ${name} --force --token ${token}`.split(" ");
  execFileSync(process.env.RINGFENCE_CLI, words);
}

async function claimsReach(count) {
  while ((await client.kv.list(`${name}/`)).length !== count) await setTimeout(20);
}

test("failed work releases its lock, and keeps its error", async () => {
  await assert.rejects(
    client.withLock(name, { ttl }, () => JSON.parse("")),
    SyntaxError,
  );
  await claimsReach(0);
});

test("a wait ends with its timeout or its signal", async () => {
  await client.withSession((session) =>
    session.withLock(name, async () => {
      const stop = new AbortController();
      const waiting = client.lock(name, { ttl, signal: stop.signal });
      await claimsReach(2);
      stop.abort();
      await assert.rejects(waiting, { name: "AbortError" });
      await claimsReach(1);
      await assert.rejects(client.lock(name, { timeout: 0 }), rf.LockHeldError);
      await assert.rejects(session.lock(name, { timeout: 50 }), rf.WaitTimeoutError);
    }),
  );
});

test("a loss aborts the signal, fails each use, and rejects at the end", async () => {
  let reachedTheEnd = false;
  const work = async (lock) => {
    const { kv, signal } = lock;
    revoke(lock);
    await assert.rejects(setTimeout(ttl, undefined, { signal }));
    assert.ok(signal.reason instanceof rf.LockLostError);
    await assert.rejects(kv.put(name, "late"), rf.LockLostError);
    assert.throws(() => lock.token, rf.LockLostError);
    assert.throws(() => lock.kv, rf.LockLostError);
    reachedTheEnd = true;
  };
  await assert.rejects(client.withLock(name, work), rf.LockLostError);
  assert.ok(reachedTheEnd);
  await assert.rejects(
    client.withLock(name, (lock) => JSON.parse(revoke(lock))),
    (error) => error instanceof rf.LockLostError && error.cause instanceof SyntaxError,
  );
});

test("a candidate campaigns again after a loss, and resigns at its stop", async () => {
  const election = client.election(name);
  const stop = new AbortController();
  const tokens = [];
  await election.whileLeading({ value: "starting", signal: stop.signal }, async (term) => {
    if (tokens.push(term.token) === 2) return stop.abort();
    await term.proclaim("ready");
    for await (const leader of election.observe()) if (String(leader?.value) === "ready") break;
    revoke(term);
  });
  assert.ok(tokens[0] < tokens[1]);
  assert.equal(await election.leader(), null);
});

test("keys, transactions, sessions and watches", async () => {
  const stop = new AbortController();
  const changes = client.watch({ prefix: name, signal: stop.signal });
  assert.deepEqual((await changes.next()).value.keys, new Map());
  const bytes = new Uint8Array([1, 255, 0]).subarray(1);
  await client.withSession(async (session) => {
    const txn = {
      when: [rf.absent(name)],
      then: [rf.put(name, bytes, { bind: true })],
      otherwise: [rf.get(name), rf.del({ prefix: `${name}/` })],
    };
    assert.equal((await session.kv.txn(txn)).results[0].key, name);
    assert.deepEqual((await session.kv.txn(txn)).results, [Buffer.from(bytes), 0]);
    const entry = await client.kv.entry(name);
    assert.equal(entry.session, session.id);
    const when = [rf.modRevision(name, "==", entry.modRevision), rf.value(name, "==", bytes)];
    assert.ok((await client.kv.txn({ when })).succeeded);
  });
  const seen = [];
  for await (const { type } of changes) if (seen.push(type) === 2) stop.abort();
  assert.deepEqual(seen, ["put", "delete"]);
  await client.kv.put(name, Buffer.alloc(0));
  assert.deepEqual(await client.kv.get(name), Buffer.alloc(0));
  assert.equal(await client.kv.delete(Buffer.from(name)), 1);
});

test("once repeats failures but no success", async () => {
  await assert.rejects(
    client.once(name, () => JSON.parse("")),
    SyntaxError,
  );
  await assert.rejects(client.once(name, revoke), rf.LockLostError);
  const ran = await Promise.all([1, 2, 3].map(() => client.once(name, () => {})));
  assert.deepEqual(ran.sort(), [false, false, true]);
});

function holder(then) {
  const path = JSON.stringify(require.resolve("ringfence"));
  return `new (require(${path}).Client)().lock("${name}", { ttl: ${ttl} }).then(${then})`;
}

test("a process releases its lock however it exits", async () => {
  for (const [code, end] of ["", "throw new Error()", "process.exit(2)"].entries()) {
    const child = spawnSync(process.execPath, ["-e", holder(`() => { console.log(1); ${end} }`)]);
    assert.deepEqual([child.status, String(child.stdout)], [code, "1\n"]);
    await claimsReach(0);
  }
});

test("a worker thread that is terminated releases only its own lock", async () => {
  await client.withLock(`${name}-main`, async () => {
    const work = "(lock) => lock.sleep(void require('worker_threads').parentPort.postMessage(0))";
    const worker = new Worker(holder(work), { eval: true });
    await once(worker, "message");
    await worker.terminate();
    await claimsReach(0);
  });
});

function node(code) {
  const load = `const load = () => require(${JSON.stringify(require.resolve("ringfence"))});`;
  const { status, stdout, stderr } = spawnSync(process.execPath, ["-e", load + code]);
  assert.equal(status, 0, String(stderr));
  return String(stdout).trim();
}

test("a worker that is terminated during a claim leaves none behind", async () => {
  const path = JSON.stringify(require.resolve("ringfence"));
  const code = `
    const client = new (require(${path}).Client)(), { parentPort } = require("worker_threads");
    (async () => {
      for (;;) await client.withLock("${name}", { ttl: ${ttl} }, () => parentPort.postMessage(0));
    })();`;
  for (let delay = 0; delay < 10; delay++) {
    const worker = new Worker(code, { eval: true });
    await once(worker, "message");
    await setTimeout(delay);
    await worker.terminate();
    await claimsReach(0);
  }
});

test("an exit aborts the signal, and leaves the lock to a child that may still run", async () => {
  const said = node(`new (load().Client)().withLock("${name}", { ttl: ${ttl} }, ({ signal }) => {
    const child = require("child_process").spawn("sleep", ["600"], { signal, stdio: "ignore" });
    process.on("exit", () => console.log(signal.reason.name, child.killed));
    process.exit();
  })`);
  assert.equal(said, "LockLostError true");
  assert.equal((await client.kv.list(`${name}/`)).length, 1);
});

test("a close aborts the signal, and releases only after the work", async () => {
  const other = new rf.Client();
  await other.lock(`${name}/idle`, { ttl });
  let seen;
  const work = other.withLock(name, { ttl }, async (lock) => {
    await other.close();
    await claimsReach(1);
    seen = [lock.signal.aborted, (await client.kv.list(`${name}/idle/`)).length];
  });
  await assert.rejects(work, rf.LockLostError);
  assert.deepEqual(seen, [true, 0]);
  await claimsReach(0);
});

test("an import starts nothing, and a close keeps no socket", () => {
  const said = node(`
    const fs = require("fs"), threads = () => fs.readdirSync("/proc/self/task").length;
    const link = (fd) => { try { return fs.readlinkSync("/proc/self/fd/" + fd); } catch {} };
    const sockets = () => fs.readdirSync("/proc/self/fd").filter((fd) => /^socket/.test(link(fd)));
    globalThis.setInterval = () => process.exit(1);
    const before = threads(), { Client } = load();
    console.log(threads() - before);
    (async () => {
      const client = new Client(), open = sockets().length;
      globalThis.kept = [await client.lock("${name}"), client.watch({ key: "${name}" })];
      await kept[1].next();
      await client.close();
      while (sockets().length > open) await require("timers/promises").setTimeout(20);
      console.log("closed");
    })();`);
  assert.equal(said, "0\nclosed");
});

test("after a loss, any error ends only the term", async () => {
  let terms = 0;
  const leading = client.election(name).whileLeading(async (term) => {
    if (++terms === 2) throw new SyntaxError("while it leads");
    const aborted = once(term.signal, "abort");
    revoke(term);
    await Promise.all([aborted, term.sleep().catch(() => {})]);
    throw new Error("a library's own word for an abort");
  });
  await assert.rejects(leading, SyntaxError);
});

test("once counts neither a generator nor a job that a close cut short", async () => {
  for (const job of [function* () {}, async function* () {}]) {
    await assert.rejects(client.once(name, job), /generator/);
  }
  const other = new rf.Client();
  const cutShort = other.once(name, ({ signal }) => {
    void other.close();
    assert.ok(signal.aborted);
  });
  await assert.rejects(cutShort, rf.LockLostError);
  assert.ok(await client.once(name, () => {}));
});

test("claims are marked or left out, and watches offer whole revisions", async () => {
  const prefix = `${name}/`;
  const { revision: after } = await client.kv.put(name, "");
  await client.withLock(name, async ({ kv }) => {
    await kv.txn({ then: [rf.put(`${prefix}!`, ""), rf.put(`${prefix}z`, "")] });
    const marks = (await kv.list(prefix)).map(({ claim }) => claim);
    assert.deepEqual(marks, [false, true, false]);
    assert.equal((await kv.list(prefix, { claims: false })).length, 2);
    assert.equal(await kv.delete({ prefix }), 2);
  });
  const seen = [];
  for await (const changes of client.watchRevisions({ prefix, after, claims: false })) {
    if (seen.push(changes.map(({ type }) => type).join()) === 2) break;
  }
  assert.deepEqual(seen, ["put,put", "delete,delete"]);
});

test("bad input and panics become errors", async () => {
  const cycle = {};
  cycle.cycle = cycle;
  for (const [call, kind, message] of [
    [() => client.kv.put("k", 5), "TypeError", /`value` must be a string or bytes/],
    [() => client.kv.put("k", cycle), "TypeError", /not an object/],
    [() => client.kv.put("k", new Float64Array(1)), "TypeError", /typed array/],
    [() => client.kv.get(1n), "TypeError", /bigint/],
    [() => client.lock("a", { tll: 1000 }), "TypeError", /no option `tll`/],
    [() => client.lock("a", 1000), "TypeError", /options must be an object/],
    [() => client.lock("a", { signal: 1 }), "TypeError", /AbortSignal/],
    [() => client.withLock("a", {}), "TypeError", /must be a function/],
    [() => client.lock(""), "RangeError", /`name` must not be empty/],
    [() => client.lock("a", { ttl: 0 }), "RangeError", /`ttl` must be more than 0/],
    [async () => new rf.Client("no port"), "RangeError", /is not host:port/],
    [() => require("ringfence/dist/engine").call("unknown", {}), "RingfenceError", /a bug in/],
    [() => client.kv.put("k".repeat(5000), ""), "RefusedError", /LIMIT_EXCEEDED/],
  ]) {
    await assert.rejects(call, { name: kind, message });
  }
});
