// Tests live copies of a prefix.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { put } from "ringfence";
import { withServer } from "ringfence/testing";

test("a view applies whole transactions, and is stale in an outage", () =>
  withServer(async (server) => {
    const client = server.client();
    const write = (n) => client.kv.txn({ then: [put("c/a", `${n}`), put("c/b", `${n}`)] });
    await write(0);
    const view = await client.view("c/", { decode: (value) => JSON.parse(value) });
    const first = view.snapshot();
    const writes = (async () => {
      for (let number = 1; number <= 50; number++) await write(number);
    })();
    for await (const snapshot of view.changes()) {
      assert.equal(snapshot.get("a"), snapshot.get("b"));
      if (snapshot.get("a") === 50) break;
    }
    await writes;
    assert.equal(first.get("a"), 0);

    await client.lock("c");
    await view.waitFor((await client.kv.put("c/b", "{")).revision);
    assert.deepEqual([...view.snapshot()], [["a", 50]]);
    assert.ok(view.unreadable.get("b") instanceof SyntaxError);

    await server.outage(async () => {
      while (!view.stale) await setTimeout(50);
      assert.equal(view.get("a"), 50);
    });
    while (view.stale) await setTimeout(50);
    const changes = view.changes();
    await changes.next();
    const waiting = changes.next();
    await client.close();
    assert.ok((await waiting).done && view.stale);
  }));

test("a view keeps the last good value, even if nobody read it", () =>
  withServer(async (server) => {
    const client = server.client();
    const view = await client.view("", { decode: (value) => JSON.parse(value), keepLast: true });
    async function write(...values) {
      for (const value of values) await view.waitFor((await client.kv.put("k", value)).revision);
      return [view.get("k"), view.unreadable.has("k")];
    }
    assert.deepEqual(await write("5", "7", "7,"), [7, true]);
    assert.deepEqual(await write(..."abcdefghij"), [7, true]);
    assert.deepEqual(await write("8"), [8, false]);
    await client.kv.delete("k");
    assert.deepEqual(await write("9,"), [undefined, true]);
  }));
