// Dialogs that stay open while the cluster changes.

import assert from "node:assert/strict";
import { button, dialog, heading, page, sees, visit } from "./browser.js";
import { until } from "./members.js";

export async function theReleaseDialogFollowsTheQueue({ base, session, acquire, send }) {
  const holder = await session("indexer", "web-5");
  const waiter = await session("impatient", "web-6");
  await acquire("search/index", holder);
  const leaves = assert.rejects(acquire("search/index", waiter));
  await until("the queue", async () => (await send("GET", "locks/search/index")).waiting === 1);
  await visit(`${base}/#/locks/search%2Findex`);
  await sees("impatient");
  await button("Release by force…").press("Enter");
  await dialog.getByLabel("Reason").fill("it hangs");
  await sees("impatient", dialog);

  await send("DELETE", `sessions/${waiter}`);
  await leaves;
  await sees("The lock will be free", dialog);
  assert.equal(await dialog.getByText("impatient").count(), 0);
  await send("DELETE", `sessions/${holder}`);
  await sees("indexer on web-5 no longer holds the lock", dialog);
  assert.equal(await dialog.getByLabel("Reason").inputValue(), "it hangs");
  await page.keyboard.press("Escape");
}

export async function aReasonNeedsMoreThanSpaces({ base, session, send }) {
  const idle = await session("idler", "web-7");
  await visit(`${base}/#/sessions/${idle}`);
  await heading("idler");
  await button("Close…").press("Enter");
  for (const [reason, refusals] of [
    ["  \u00a0", 1],
    [" it idles ", 0],
  ]) {
    await dialog.getByLabel("Reason").fill(reason);
    assert.equal(await dialog.locator("input:invalid").count(), refusals);
  }
  await page.keyboard.press("Escape");
  await send("DELETE", `sessions/${idle}`);
}
