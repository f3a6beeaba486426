// Tests the test kit, and with it the decorator, the holders and the warning about nested locks.

import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import "reflect-metadata";
import { LockLostError, UnavailableError, WaitTimeoutError } from "ringfence";
import { ServerError, TestServer, withServer } from "ringfence/testing";

// Longer than the tests may take, so an expiry can't pass for a release.
const ttl = 1_800_000;
const cwd = new URL(".", import.meta.url);

async function isListening(endpoint) {
  const [host, port] = endpoint.split(":");
  const socket = connect(Number(port), host);
  const isOpen = await once(socket, "connect").catch(() => false);
  socket.destroy();
  return Boolean(isOpen);
}

test("a lock outlasts a killed leader, and is lost on demand", async () => {
  const endpoint = await withServer(async (server) => {
    const lock = await server.client().lock("a", { ttl });
    await server.killLeader();
    await lock.kv.put("key", "still held");
    await server.outage(async () => {
      assert.ok(!(await isListening(server.endpoint)));
      await assert.rejects(server.lose("a"), /outage/);
    });
    await server.lose(lock);
    assert.ok(lock.signal.reason instanceof LockLostError);
    await assert.rejects(server.lose("a"), /nobody holds the lock "a"/);
    return server.endpoint;
  });
  assert.ok(!(await isListening(endpoint)));
});

test("a wrong program is named", async (context) => {
  const { RINGFENCED } = process.env;
  context.after(() => (process.env.RINGFENCED = RINGFENCED));
  process.env.RINGFENCED = "/missing/ringfenced";
  await assert.rejects(TestServer.start(), /set RINGFENCED to its path/);
  process.env.RINGFENCED = "false";
  await assert.rejects(TestServer.start(), ServerError);
});

test("the server ends with a test that is killed, or that forgets it", async () => {
  const code = `require("ringfence/testing").TestServer.start().then((s) => console.log(s.endpoint))`;
  const forgetful = spawnSync(process.execPath, ["-e", code], { cwd, encoding: "utf8" });
  assert.equal(forgetful.status, 0, forgetful.stderr);
  const killed = spawn(process.execPath, ["-e", `${code}; setInterval(() => {}, 1e6)`], { cwd });
  const [line] = await once(killed.stdout, "data");
  assert.ok(await isListening(String(line).trim()));
  killed.kill("SIGKILL");
  for (const endpoint of [forgetful.stdout, String(line)]) {
    while (await isListening(endpoint.trim())) await setTimeout(20);
  }
});

test("each call of a wrapped function takes the lock", () =>
  withServer(async (server) => {
    const client = server.client();
    const locked = client.locked("a", { ttl, owner: "job" });
    async function job(extra) {
      return [...(await client.holders("a")), this.own, extra];
    }
    const object = { own: 1, job: locked(job) };
    Object.defineProperty(object, "legacy", locked(object, "legacy", { value: job }));
    const [[first, ...rest], [second]] = [await object.job(2), await object.legacy(2)];
    assert.deepEqual([first.owner, first.shared, ...rest], ["job", false, 1, 2]);
    assert.ok(first.token < second.token && first.since <= new Date());
    assert.deepEqual(await client.holders("a"), []);
    assert.throws(() => locked(async function* () {}), /generator/);
  }));

test("work that waits for its own lock is warned", (context) =>
  withServer(async (server) => {
    const { mock } = context.mock.method(process, "emitWarning", () => {});
    const warnings = () => mock.calls.filter((call) => /holds it/.test(call.arguments[0])).length;
    const client = server.client();
    const wait = () => assert.rejects(client.lock("a", { timeout: 50 }), WaitTimeoutError);
    const shared = { ttl, shared: true };
    await client.withLock("a", shared, () => client.withLock("a", shared, () => {}));
    const other = await client.lock("a", { ttl });
    await client.withLock("b", wait);
    await other.release();
    assert.equal(warnings(), 0);
    await client.withSession((session) => session.withLock("a", wait));
    assert.equal(warnings(), 1);
  }));

test("a decorator keeps what others put on a method, and takes its name from the call", () =>
  withServer(async (server) => {
    const client = server.client();
    const ship = (order) => client.holders(`shop/${order}`);
    Reflect.defineMetadata("guards", ["admin"], Object.assign(ship, { route: "/ship" }));
    const descriptor = { value: ship };
    client.locked(function (order) {
      return `${this.tenant}/${order}`;
    })({}, "ship", descriptor);
    const { value } = descriptor;
    assert.deepEqual([value.name, value.length, value.route], ["ship", 1, "/ship"]);
    assert.deepEqual(Reflect.getOwnMetadata("guards", value), ["admin"]);
    assert.equal((await value.call({ tenant: "shop" }, 7)).length, 1);
  }));

test("an outage is no timeout of a wait", () => {
  assert.ok(!(new UnavailableError("", "timeout") instanceof WaitTimeoutError));
  assert.ok(!(new UnavailableError("", "unavailable") instanceof WaitTimeoutError));
});

test("a nested shared lock warns when it queues, and so does a nested job", (context) =>
  withServer(async (server) => {
    const client = server.client();
    let warned;
    const listener = ({ message }) => /holds it/.test(message) && warned.abort();
    process.on("warning", listener);
    context.after(() => process.off("warning", listener));
    await client.withLock("a", { ttl, shared: true }, async () => {
      warned = new AbortController();
      client.lock("a", { ttl }).catch(() => {});
      while ((await client.kv.list("a/")).length < 2) await setTimeout(10);
      for (const wait of [
        (signal) => client.lock("a", { shared: true, signal }),
        (signal) => client.lockAll(["b"], { shared: ["a"], signal }),
        (signal) => client.once("a", { signal }, () => {}),
      ]) {
        warned = new AbortController();
        await assert.rejects(wait(warned.signal), { name: "AbortError" });
      }
    });
  }));
