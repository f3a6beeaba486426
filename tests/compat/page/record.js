// The changes of keys from before the last compaction.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { audit, button, confirm, heading, link, page, row, sees, visit } from "./browser.js";
import { ODD, client, home, until } from "./members.js";

const run = (base, words) =>
  execFileSync(client, ["--endpoints", base, "--timeout=2m", ...words], { env: { HOME: home }, encoding: "utf8" });

async function compact({ base, put, send }, key) {
  const { revision } = await put("compacted", "now");
  await fetch(`${base}/v3/kv/compaction`, { method: "POST", body: JSON.stringify({ revision, physical: true }) });
  await until("the compaction", async () => (await send("GET", `kv/${key}?history`)).versions.length < 2);
}

export async function aKeysVersionsOutlastACompaction(member) {
  const { base, put, send } = member;
  await put("tariff/rate", "base = 1\nextra = 2");
  await put("tariff/rate", "base = 1\nextra = 3");
  await send("DELETE", "kv/tariff/rate");
  await compact(member, "tariff/rate");
  await visit(`${base}/#/sessions`);
  await heading("Sessions");
  await page.keyboard.press("Control+k");
  await page.keyboard.insertText("tariff/");
  await link("the changes of keys that begin so").click();
  await sees("by an anonymous client from 127.0.0.1", row("deleted"));
  await row("version 2").getByRole("link").press("Enter");
  await heading("rate version 2");
  assert.deepEqual(await page.locator("del, ins").allTextContents(), ["extra = 2", "extra = 3"]);
  await sees("by an anonymous client", row("deleted"));
  await audit("recorded-key");

  await visit(`${base}/#/keys/tariff%2Frate`);
  await heading("rate deleted");
  await button("Restore…").last().press("Enter");
  await confirm("Restore", "Restored version 1");
  assert.equal((await send("GET", "kv/tariff/rate")).value, "base = 1\nextra = 2");

  await heading("rate version 1");
  run(base, ["kv", "purge", "tariff/rate"]);
  await row("its value isn't on record").nth(1).waitFor();
  assert.doesNotMatch(await page.locator(".key").innerText(), /extra = 3/);
  assert.equal(await button("Restore…").count(), 0);
}

export async function theChangesOfAPrefixAreFoundByTime(member) {
  const { base, put, send } = member;
  await put("quota/a", "good");
  await put("quota/b", ODD);
  // The time fields count whole seconds.
  await sleep(2000 - (Date.now() % 1000));
  const from = await page.evaluate(() => new Date().toLocaleString("sv").replace(" ", "T").replace(/:00$/, ""));
  await put("quota/a", "bad");
  await send("DELETE", "kv/quota/b");
  for (let index = 0; index < 50; index++) await put(`quota/new/${index}`, "1");
  await put("quotation", "another prefix");
  await compact(member, "quota/a");

  await visit(`${base}/#/keys?prefix=quota/`);
  await heading("quota");
  await link("Changes and their authors").press("Enter");
  await link("quota/new/49").waitFor();
  await link("Older").press("Enter");
  await sees(ODD, row("quota/b"));
  const names = () => page.locator("tbody a").allInnerTexts();
  assert.deepEqual(await names(), ["quota/b", "quota/a", "quota/b", "quota/a"]);

  await page.getByLabel("From").fill(from);
  await button("Show").press("Enter");
  await link("quota/new/49").waitFor();
  await link("Older").press("Enter");
  await row("deleted").waitFor();
  assert.deepEqual(await names(), ["quota/b", "quota/a"]);
  await audit("changes");
  const [, ...words] = (await page.locator(".command code").textContent()).split(" ");
  run(base, [...words, "--yes"]);
  const { keys } = await send("GET", "kv/quota/");
  assert.deepEqual(
    keys.map(({ value }) => value),
    ["good", ODD],
  );
}

export async function aChangeLeadsToItsVersionBehindManyNewerOnes({ base, put }) {
  for (let count = 1; count <= 25; count++) await put("counter", `count ${count}`);
  await visit(`${base}/#/keys/counter`);
  await link("All versions").press("Enter");
  await row("version 2:").getByRole("link").press("Enter");
  await heading("counter version 2");
  assert.deepEqual(await page.locator("del, ins").allTextContents(), ["count 1", "count 2"]);
}
