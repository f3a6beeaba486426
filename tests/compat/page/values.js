// A key's value and its versions.

import assert from "node:assert/strict";
import { heading, page, visit } from "./browser.js";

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
