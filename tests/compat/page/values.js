// A key's value and its versions.

import assert from "node:assert/strict";
import { button, confirm, dialog, heading, page, sees, visit } from "./browser.js";

export async function theHistoryMarksTheLineThatChanged({ base, put }) {
  await put("flags", '{"search":{"on":false},"cart":{"on":true}}');
  await put("flags", '{"search":{"on":true},"cart":{"on":true}}');
  await visit(`${base}/#/keys/flags`);
  await heading("flags version 2");
  const marked = await page
    .locator(".value > *")
    .evaluateAll((lines) => lines.flatMap((line, index) => (line.matches("ins") ? [index] : [])));
  assert.deepEqual(marked, [2]);
}

export async function anEditKeepsTheLineEnds({ base, put, send }) {
  const mixed = "one\r\ntwo\nthree\rfour\n";
  const value = async () => (await send("GET", "kv/mixed")).value;
  await put("mixed", mixed);
  await visit(`${base}/#/keys/mixed`);
  await heading("mixed version 1");
  await button("Edit").press("Enter");
  await confirm("Save as version 2", "Saved version 2");
  assert.equal(await value(), mixed);

  await heading("mixed version 2");
  await button("Edit").press("Enter");
  await dialog.getByLabel("Value").fill("zero\none\ntwo\nthree\nfour\n");
  await confirm("Save as version 3", "Saved version 3");
  assert.equal(await value(), `zero\r\n${mixed}`);
}

export async function anOpenVersionNeverTurnsIntoAnother({ base, put }) {
  const { revision } = await put("busy", "the first");
  await put("busy", "a later one");
  await visit(`${base}/#/keys/busy?revision=${revision}`);
  await sees("the first", page.locator(".value"));
  for (let count = 0; count < 20; count++) await put("busy", "a later one");
  await sees(`The version of revision ${revision} isn't here`);
  assert.equal(await page.locator(".value").count(), 0);
}

export async function joinersShowOnlyOutsideWordsAndEmoji({ base, put }) {
  const persian = "می\u200cخواهم";
  const emoji = "👩🏽\u200d💻 🏳\ufe0f\u200d🌈";
  await put("joiners", `${persian} ${emoji} ad\u200dmin ${persian}\u200c\u202e`);
  await visit(`${base}/#/keys/joiners`);
  await heading("joiners version 1");
  assert.equal(
    await page.locator(".value").textContent(),
    `${persian} ${emoji} ad\\u{200d}min ${persian}\\u{200c}\\u{202e}`,
  );
}
