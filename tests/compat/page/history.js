// The questions of the morning after: did the job run, and who changed the key?

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { audit, dialog, heading, link, page, row, sees, visit } from "./browser.js";
import { client } from "./members.js";

async function find(text, result) {
  await page.keyboard.press("Control+k");
  await page.keyboard.insertText(text);
  await sees(result, dialog);
  await page.keyboard.press("Enter");
}

export async function theHistoryShowsEachAttemptOfAJob({ base }) {
  const once = (name, script) => spawnSync(client, ["--endpoints", base, "once", name, "--", "sh", "-c", script]);
  assert.equal(once("nightly/2026-03-01", "true").status, 0);
  const failed = once("nightly/2026-03-02", "exit 17");
  assert.equal(failed.status, 17);
  await visit(`${base}/#/locks?q=nightly/`);
  await link("Look for it in the history").press("Enter");
  await sees(/^succeeded after/, row("2026-03-01"));
  await sees(/^failed after .*: exit code 17$/, row("2026-03-02"));
  await sees(`process ${failed.pid}`, row("2026-03-02"));
  await audit("history");
  await link("Failed or lost").press("Enter");
  await row("2026-03-01").waitFor({ state: "detached" });
  await link("nightly/2026-03-02").press("Enter");
  await sees("Nobody holds it");
  await sees("exit code 17");
}

export async function theFinderLeadsToALostLockAndADeletedKey({ base, put, send, session, acquire }) {
  const { token } = await acquire("gone/compactor", await session("compact", "db-1"));
  await send("DELETE", `locks/gone/compactor?token=${token}`);
  await put("gone/threshold", "40");
  await send("DELETE", "kv/gone/threshold");
  await visit(`${base}/#/sessions`);
  await find("COMPACTOR", /^lost .* ago$/);
  await heading("gone/compactor");
  await sees("process 4411", row("lost by force"));
  await find("threshold", /^deleted .* ago$/);
  await heading("threshold");
  await sees("by an anonymous client from 127.0.0.1", row("deleted"));
  await audit("deleted-key");
}
