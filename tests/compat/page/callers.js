// The busiest callers.

import assert from "node:assert/strict";
import { audit, heading, link, page, row, sees, visit } from "./browser.js";
import { ODD } from "./members.js";

export async function theBusiestCallerShowsWithItsPrefix({ base, put }) {
  for (let count = 0; count < 300; count++) await put(`flood/${ODD}/${count % 5}`, "1");
  await visit(`${base}/#/`);
  await link("Callers").click();
  await heading("Callers");
  await sees(`flood/${ODD}/*`, row("127.0.0.1"));
  await sees("http PUT /v1/kv/{key}", row("Anonymous"));
  await audit("callers");
  const asked = page.waitForResponse(/\/v1\/cluster\/top\?sort=bytes/);
  await link("Bytes").click();
  assert.ok((await asked).ok());
}
