// Writes that fail, are slow, lose their answers, or compete with another.

import assert from "node:assert/strict";
import {
  audit,
  button,
  confirm,
  dialog,
  discard,
  expectFaults,
  focused,
  heading,
  page,
  sees,
  visit,
} from "./browser.js";
import { threeMembers, until } from "./members.js";
import { wayTo } from "./network.js";

async function startEditing(base, key, text) {
  await visit(`${base}/#/keys/${key}`);
  await heading(`${key} version 1`);
  await button("Edit").press("Enter");
  await dialog.getByLabel("Value").fill(text);
}

const isPut = ({ method }) => method === "PUT";

async function leave(way) {
  await visit("about:blank");
  way.close();
  expectFaults(/net::ERR_|status of (412|499|503)/);
  // A page that has lost its member asks the others, which don't know the way's address.
  expectFaults(/\/v1\/pulse' from origin .* blocked by CORS/);
}

const stored = (member, key, value) =>
  until(`the value ${value}`, async () => (await member.send("GET", `kv/${key}`)).value === value);

export async function aWriteWithALostAnswerCountsAsSaved(member) {
  const way = await wayTo(member);
  await member.put("motto", "before");
  await startEditing(way.base, "motto", "after");
  way.withhold(isPut);
  await confirm("Save as version 2", "Saved version 2");
  const { value, version } = await member.send("GET", "kv/motto");
  assert.deepEqual({ value, version }, { value: "after", version: 2 });
  await leave(way);
}

export async function aRefusalDoesNotEndTheDoubtAboutAnEarlierSave() {
  const [first, second, third] = await threeMembers();
  const way = await wayTo(first);
  await until("a key", async () => (await first.send("GET", "kv")).keys.length || first.put("limit", "before"));
  await startEditing(way.base, "limit", "after");
  way.withhold(() => true);
  await button("Save as version 2", dialog).press("Enter");
  await stored(first, "limit", "after");
  await sees("The change may still have happened", dialog);

  second.kill();
  third.kill();
  await until("no leader", async () => (await first.send("GET", "overview")).cluster.leader === null);
  way.heal();
  await sees("Buttons work again once a member leads");
  await until("a refusal", async () => {
    await button("Save as version 2", dialog).press("Enter");
    await dialog.locator(".primary[aria-disabled=false]").waitFor();
    return /no leader/.test(await dialog.innerText());
  });
  assert.match(await dialog.innerText(), /may still have happened/);
  assert.doesNotMatch(await dialog.innerText(), /nothing was/i);
  await audit("doubt");

  await second.restart();
  await focused("Saved version 2");
  await leave(way);
  first.kill();
  second.kill();
}

export async function textTypedDuringASlowSaveStays(member) {
  const way = await wayTo(member);
  await member.put("slow", "before");
  await startEditing(way.base, "slow", "one");
  way.withhold(() => true);
  await button("Save as version 2", dialog).press("Enter");
  await stored(member, "slow", "one");
  await dialog.getByLabel("Value").fill("one, two");
  way.heal();
  way.deliver();
  await sees("Saved version 2 of slow. What you typed after that isn't saved.", dialog);
  await confirm("Save as version 3", "Saved version 3");
  assert.equal((await member.send("GET", "kv/slow")).value, "one, two");
  await leave(way);
}

export async function aConflictOffersAComparison(member) {
  await member.put("shared", "a = 1\nb = 1");
  await startEditing(member.base, "shared", "a = 2\nb = 1");
  await member.put("shared", "a = 1\nb = 2");
  await sees("The key has version 2 now (by an anonymous client from 127.0.0.1)", dialog);
  assert.deepEqual(await dialog.locator("del").allTextContents(), ["a = 1", "b = 2"]);
  await dialog.getByLabel("Value").fill("a = 2\nb = 2");
  assert.deepEqual(await dialog.locator("del, ins").allTextContents(), ["a = 1", "a = 2"]);
  await audit("conflict");

  // A consent covers only the version that the user has seen.
  await dialog.getByLabel("Replace version 2 with my text").check();
  await member.put("shared", "a = 1\nb = 3");
  assert.ok(!(await dialog.getByLabel("Replace version 3 with my text").isChecked()));
  await button("Save as version 4", dialog).press("Enter");
  assert.equal(await dialog.locator("input:invalid").count(), 1);
  await member.send("DELETE", "kv/shared");
  await dialog.getByLabel("Create it again with my text").check();
  await confirm("Save as version 1", "Created shared");
  assert.equal((await member.send("GET", "kv/shared")).value, "a = 2\nb = 2");

  await button("New key").press("Enter");
  await dialog.getByLabel("Name").fill("shared");
  await dialog.getByLabel("Value").fill("a = 2\nb = 4");
  await button("Create", dialog).press("Enter");
  await sees("This key already exists. Nothing was written.", dialog);
  assert.deepEqual(await dialog.locator("del, ins").allTextContents(), ["b = 2", "b = 4"]);
  await dialog.getByLabel("Replace version 1 with my text").check();
  await confirm("Create", "Saved version 2 of shared");
  expectFaults(/status of 412/);
}

export async function aFailedSaveBringsTheTextBack({ base, put }) {
  await put("draft", "before");
  await startEditing(base, "draft", "a long text");
  // The write waits inside the page, where no timeout can end it before the dialog is closed.
  await page.evaluate(() => {
    const { fetch } = window;
    window.fetch = (path, options) => {
      if (options?.method !== "PUT") return fetch(path, options);
      window.fetch = fetch;
      return new Promise((_, reject) => (window.failWrite = () => reject(new TypeError("Failed to fetch"))));
    };
  });
  await button("Save as version 2", dialog).press("Enter");
  await until("the write", () => page.evaluate(() => "failWrite" in window));
  await discard();
  await page.evaluate(() => window.failWrite());
  await sees("The outcome is unknown", dialog);
  assert.equal(await dialog.getByLabel("Value").inputValue(), "a long text");
  await discard();
}
