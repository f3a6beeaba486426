// A key's value and its versions.

import assert from "node:assert/strict";
import { audit, button, confirm, dialog, heading, page, sees, visit } from "./browser.js";

export async function theHistoryMarksTheLineThatChanged({ base, put }) {
  await put("flags", '{"search":{"on":false},"cart":{"on":true}}');
  await put("flags", '{"search":{"on":true},"cart":{"on":true}}');
  await visit(`${base}/#/keys/flags`);
  await heading("flags version 2");
  const marked = await page
    .locator(".value > *")
    .evaluateAll((lines) => lines.flatMap((line, index) => (line.matches("ins") ? [index] : [])));
  assert.deepEqual(marked, [3]);
}

const numbered = (count, line) => Array.from({ length: count }, (_, index) => line(index));

export async function aDiffMarksWhatChangedAndNothingElse({ base, put }) {
  const old = numbered(300, (index) => `old ${index}`);
  const fresh = numbered(900, (index) => `new ${index}`);
  const more = numbered(900, (index) => `more ${index}`);
  const long = numbered(5000, (index) => `line ${index}`).join("\n");
  const cases = [
    ['{\n "a": 1,\n "b": 2\n}', '{\n "a": 1\n "b": 2\n}', [' "a": 1,'], [' "a": 1']],
    ['{"a":1,"b":2,"c":3}', '{"a":1,"b":2"c":3}', ['  "b": 2,', '  "c": 3'], ['  "b": 2"c": 3']],
    ['{"a":1}', '{"a":1,"b":2}', [], ['  "b": 2']],
    ['{"a":1,"b":2}', '{"a":1,"b": 2}', ['  "b": 2'], ['  "b": 2']],
    ["all:\n\tmake", "all:\n  make", ["  make"], ["  make"]],
    ["one\ntwo", "one\r\ntwo", ["one"], ["one"]],
    ["one\ntwo\nthree", "one\nthree", ["two"], []],
    [old.join("\n"), [...fresh, ...old, ...more].join("\n"), [], [...fresh, ...more]],
    ["a\nb", `a\n${"a\n".repeat(2500)}b`, [], numbered(2500, () => "a")],
    [long, long.replace("line 4900", "line 49OO"), ["line 4900"], ["line 49OO"]],
    ["host = a\nport = 1", "host = a \nport = 1", ["host = a"], ["host = a "]],
  ];
  for (const [index, [before, after, removed, added]] of cases.entries()) {
    await put(`diff${index}`, before);
    await put(`diff${index}`, after);
    await visit(`${base}/#/keys/diff${index}`);
    await heading(`diff${index} version 2`);
    assert.deepEqual(await page.locator("ins").allTextContents(), added, `case ${index}`);
    assert.deepEqual(await page.locator("del").allTextContents(), removed, `case ${index}`);
  }
  assert.equal(await page.locator("ins mark").textContent(), " ");
  await sees("changed only blanks or line ends");
  await audit("diff");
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
