// Writes that fail, or whose answers get lost.

import assert from "node:assert/strict";
import { button, confirm, dialog, expectFaults, heading, page, sees, visit } from "./browser.js";

/** Lets `handle` answer the page's next PUT of this key. Returns a function that ends the rule. */
async function interceptWrite(key, handle) {
  const pattern = `**/v1/kv/${key}`;
  let isUsed = false;
  await page.route(pattern, (route) => {
    if (isUsed || route.request().method() !== "PUT") return route.fallback();
    isUsed = true;
    return handle(route);
  });
  return () => page.unroute(pattern);
}

async function startEditing(base, key, text) {
  await visit(`${base}/#/keys/${key}`);
  await heading(`${key} version 1`);
  await button("Edit").press("Enter");
  await dialog.getByLabel("Value").fill(text);
}

export async function aWriteWithALostAnswerCountsAsSaved({ base, put, send }) {
  await put("motto", "before");
  await startEditing(base, "motto", "after");
  const stop = await interceptWrite("motto", async (route) => {
    await route.fetch({ timeout: 0 });
    await route.abort();
  });
  await button("Save as version 2", dialog).press("Enter");
  await sees("The change may still have happened", dialog);
  await confirm("Save as version 2", "Saved version 2");
  await stop();
  const { value, version } = await send("GET", "kv/motto");
  assert.deepEqual({ value, version }, { value: "after", version: 2 });
  expectFaults(/net::ERR_FAILED|status of 412/);
}

export async function aFailedSaveBringsTheTextBack({ base, put }) {
  await put("draft", "before");
  await startEditing(base, "draft", "a long text");
  const sent = Promise.withResolvers();
  const stop = await interceptWrite("draft", sent.resolve);
  await button("Save as version 2", dialog).press("Enter");
  const route = await sent.promise;
  await page.keyboard.press("Escape");
  await route.abort();
  // On a busy machine, the page may give up on the answer before Escape closes the dialog.
  await page.locator("dialog [role=alert]").waitFor();
  assert.equal(await dialog.getByLabel("Value").inputValue(), "a long text");
  await page.keyboard.press("Escape");
  await stop();
  expectFaults(/net::ERR_FAILED/);
}
