// Ringfence's own outage and loss errors end a term. Other errors end the campaign.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { afterEach, beforeEach, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Client, LockHeldError, LockLostError, RefusedError, UnavailableError } from "ringfence";
import { TestServer } from "ringfence/testing";

// Longer than the tests may take, so no term ends by itself.
const ttl = 1_800_000;
const cwd = new URL(".", import.meta.url);
let server, client;
beforeEach(async () => {
  server = await TestServer.start();
  client = server.client();
});
afterEach(() => server.close());

const lead = (work) => client.election("boss").whileLeading({ ttl }, work);

test("an outage or a nested loss ends only the term", async (context) => {
  const { mock } = context.mock.method(process, "emitWarning", () => {});
  const impatient = new Client({ endpoints: server.endpoint, timeout: 100 });
  const loses = async (lock) => {
    await server.lose(lock);
    await setTimeout(ttl, null, { signal: lock.signal });
  };
  const jobs = [
    () => client.withLock("job", { ttl }, loses),
    () => Promise.any([client.once("job", { ttl }, loses)]),
    () => client.lock("job", { ttl }).then(loses),
    () => server.outage(() => impatient.kv.get("key")),
    () => Promise.reject(new RefusedError("the token has expired", "UNIDENTIFIED")),
    () => Promise.reject(new SyntaxError("the last term")),
  ];
  const campaign = lead(() => jobs.shift()());
  await assert.rejects(campaign, SyntaxError);
  assert.equal(mock.calls.filter((call) => /ended a term/.test(call.arguments[0])).length, 5);
});

test("other errors reach the caller", async () => {
  const cause = new UnavailableError("no member answers", "unavailable");
  for (const error of [
    new LockHeldError("another has it", "lock_held"),
    new RefusedError("it lacks a right", "FORBIDDEN"),
    new Error("the program's own", { cause }),
    new AggregateError([cause, new Error("the program's own")]),
    AbortSignal.abort().reason,
    null,
  ]) {
    assert.equal(await lead(() => Promise.reject(error)).catch((thrown) => thrown), error);
  }
});

test("a loss that would end every term reaches the caller", async (context) => {
  const outer = await client.lock("outer", { ttl });
  await server.lose(outer);
  const work = context.mock.fn(() => outer.check());
  await assert.rejects(lead(work), LockLostError);
  assert.equal(work.mock.callCount(), 2);
});

test("work that returns at once causes a pause and a warning", async () => {
  const starts = [];
  const stop = new AbortController();
  const warned = once(process, "warning");
  await client.election("boss").whileLeading({ ttl, signal: stop.signal }, () => {
    if (starts.push(performance.now()) === 3) stop.abort();
  });
  // A slow machine only makes the pauses longer.
  assert.ok(starts[2] - starts[0] >= 200, String(starts));
  assert.match((await warned)[0].message, /returned at once/);
});

test("a candidate that keeps going warns of each error, or asks the program", async (context) => {
  const { mock } = context.mock.method(process, "emitWarning", () => {});
  const errors = [new Error("the database is down"), new SyntaxError(), new RangeError()];
  const stop = new AbortController();
  const work = () => (errors.length === 2 ? stop.abort() : Promise.reject(errors.shift()));
  await client.election("boss").whileLeading({ ttl, signal: stop.signal, keepGoing: true }, work);
  assert.match(mock.calls[0].arguments[1].detail, /Error: the database is down/);

  const keepGoing = async (error) => error instanceof SyntaxError;
  const fails = () => Promise.reject(errors.shift());
  await assert.rejects(client.election("boss").whileLeading({ ttl, keepGoing }, fails), RangeError);
  await assert.rejects(client.election("boss").whileLeading({ keepGoing: "no" }, fails), TypeError);
});

test("after an abort, only a failed save rejects", async () => {
  const stopped = (work) => {
    const stop = new AbortController();
    const options = { ttl, signal: stop.signal, keepGoing: true };
    return client.election("boss").whileLeading(options, (term) => (stop.abort(), work(term)));
  };
  await stopped((term) => term.sleep());
  await stopped((term) => Promise.any([setTimeout(ttl, null, { signal: term.signal })]));
  await stopped((term) => term.kv.put("cursor", "saved"));
  const failsToSave = () => Promise.reject(new SyntaxError());
  await assert.rejects(stopped(failsToSave), SyntaxError);
  const savesTooLate = (term) => server.lose(term).then(() => term.kv.put("cursor", "late"));
  await assert.rejects(stopped(savesTooLate), LockLostError);
});

test("a grant that a blocked event loop never takes goes to the next waiter", async () => {
  const holder = await client.lock("job", { ttl });
  const waiter = client.lock("job", { ttl: 1_000 });
  while ((await client.kv.list("job/")).length < 2) await setTimeout(10);
  const released = holder.release();
  const rival = `const { Client } = require("ringfence");
    new Client({ endpoints: "${server.endpoint}" }).withLock("job", () => {});`;
  execFileSync(process.execPath, ["-e", rival], { cwd, timeout: 120_000 });
  await released;
  await waiter;
});
