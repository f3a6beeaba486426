// Writes that fail, or whose answers get lost.

import assert from "node:assert/strict";
import { button, confirm, dialog, discard, expectFaults, heading, page, sees, visit } from "./browser.js";
import { until } from "./members.js";

async function startEditing(base, key, text) {
  await visit(`${base}/#/keys/${key}`);
  await heading(`${key} version 1`);
  await button("Edit").press("Enter");
  await dialog.getByLabel("Value").fill(text);
}

export async function aWriteWithALostAnswerCountsAsSaved({ base, put, send }) {
  await put("motto", "before");
  await startEditing(base, "motto", "after");
  await page.evaluate(() => {
    const { fetch } = window;
    window.fetch = async (path, options) => {
      if (options?.method !== "PUT") return fetch(path, options);
      window.fetch = fetch;
      await fetch(path, { ...options, signal: null });
      throw new TypeError("Failed to fetch");
    };
  });
  await button("Save as version 2", dialog).press("Enter");
  await sees("The change may still have happened", dialog);
  await confirm("Save as version 2", "Saved version 2");
  const { value, version } = await send("GET", "kv/motto");
  assert.deepEqual({ value, version }, { value: "after", version: 2 });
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
  await sees("The member didn't answer", dialog);
  assert.equal(await dialog.getByLabel("Value").inputValue(), "a long text");
  await discard();
}
