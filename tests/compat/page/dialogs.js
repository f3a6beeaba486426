// Dialogs that stay open while the cluster changes, or the user tries to leave.

import assert from "node:assert/strict";
import { audit, button, confirm, dialog, discard, expectFaults, heading, page, sees, visit } from "./browser.js";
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
  await discard();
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
  await discard();
  await send("DELETE", `sessions/${idle}`);
}

export async function typedTextIsDroppedOnlyAfterAQuestion({ base, put, send }) {
  await put("essay", "before");
  await visit(`${base}/#/sessions`);
  await visit(`${base}/#/keys/essay`);
  await heading("essay version 1");
  await button("Edit").press("Enter");
  await page.keyboard.press("Escape");
  await dialog.waitFor({ state: "detached" });

  await button("Edit").press("Enter");
  await dialog.getByLabel("Value").fill("a long text");
  const escape = () => page.keyboard.press("Escape");
  const exits = [escape, () => escape().then(escape).then(escape), () => button("Cancel").click(), () => page.goBack()];
  for (const exit of exits) {
    await exit();
    await button("Keep editing", dialog).click();
    assert.equal(await dialog.getByLabel("Value").inputValue(), "a long text");
  }
  const question = page.waitForEvent("dialog");
  await page.evaluate(() => void setTimeout(() => location.reload()));
  assert.equal((await question).type(), "beforeunload");
  expectFaults(/before it unloads/);
  // A script runs only once the browser's question is gone.
  await page.evaluate(() => {});
  await escape();
  await audit("question");
  await button("Keep editing", dialog).click();
  await confirm("Save as version 2", "Saved version 2");
  assert.equal((await send("GET", "kv/essay")).value, "a long text");
  await page.reload();
}
