// The HTTP API as other pages use it in a browser.

import assert from "node:assert/strict";
import { createServer } from "node:http";
import { connect, createServer as createWay } from "node:net";
import { newPage } from "./browser.js";
import { freePorts, until } from "./members.js";

export async function foreignPagesAreRefused({ base }) {
  await fetch(`${base}/v1/kv/mine`, { method: "PUT", body: "as it was" });
  const foreign = createServer((_, response) => response.setHeader("Content-Type", "text/html").end("<p>hello"));
  const [port] = await freePorts(1);
  await new Promise((resolve) => foreign.listen(port, "127.0.0.1", () => resolve(undefined)));
  const page = await newPage();
  await page.goto(`http://127.0.0.1:${port}/`);
  const tried = await page.evaluate(async (base) => {
    const ask = (path, options) =>
      fetch(base + path, options).then(
        () => "asked",
        () => "refused",
      );
    return [
      await ask("/v1/kv/mine", { method: "PUT", body: "taken" }),
      await ask("/v1/kv/mine"),
      await ask("/v1/sessions?owner=foreign", { method: "POST", mode: "no-cors" }),
    ];
  }, base);
  assert.deepEqual(tried.slice(0, 2), ["refused", "refused"]);
  assert.equal(await (await fetch(`${base}/v1/kv/mine`)).text(), "as it was");
  const { sessions } = await (await fetch(`${base}/v1/sessions`)).json();
  assert.ok(sessions.every((session) => session.owner !== "foreign"));
  foreign.close();
  await page.close();
}

export async function aWatchLosesNothingWhenItBreaks({ base }) {
  const open = new Set();
  const way = createWay((near) => {
    const far = connect(Number(new URL(base).port), "127.0.0.1");
    for (const [end, other] of [
      [near, far],
      [far, near],
    ]) {
      end.pipe(other);
      end.on("error", () => other.destroy()).on("close", () => open.delete(end));
      open.add(end);
    }
  });
  const [port] = await freePorts(1);
  await new Promise((resolve) => way.listen(port, "127.0.0.1", () => resolve(undefined)));
  const page = await newPage();
  await page.goto(`http://127.0.0.1:${port}/`);
  await page.evaluate(() => {
    const watch = (path) => {
      const events = [];
      const source = new EventSource(path);
      source.onmessage = ({ data }) => events.push(JSON.parse(data));
      return { events, source };
    };
    Object.assign(window, {
      changes: watch("/v1/kv/watched/?watch"),
      state: watch("/v1/kv/watched/?watch&snapshot"),
    });
  });
  const saw = (name, value) =>
    page.evaluate(([name, value]) => window[name].events.some((event) => event.value === value), [name, value]);
  await until("both to be open", () =>
    page.evaluate(() => [window.changes, window.state].every(({ source }) => source.readyState === EventSource.OPEN)),
  );
  const put = (value) => fetch(`${base}/v1/kv/watched/a`, { method: "PUT", body: value }).then((done) => done.json());
  // They break before they were told anything.
  open.forEach((end) => end.destroy());
  await put("first");
  await until(
    "what was written meanwhile",
    async () => (await saw("changes", "first")) && (await saw("state", "first")),
  );
  // History is gone when they come back.
  open.forEach((end) => end.destroy());
  const { revision } = await put("second");
  await put("third");
  await fetch(`${base}/v3/kv/compaction`, { method: "POST", body: JSON.stringify({ revision }) });
  await until("the present state", () => saw("state", "third"));
  await until("the end of the other", () =>
    page.evaluate(() => window.changes.source.readyState === EventSource.CLOSED),
  );
  await page.close();
  way.close();
}
