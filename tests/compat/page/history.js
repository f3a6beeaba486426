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

export async function theHistoryMatchesLikeTheListOfLocks({ base, send, session, acquire }) {
  const { token } = await acquire("tenants/7/vacuum", await session("janitor", "db-2"), "weekly sweep");
  await send("DELETE", `locks/tenants/7/vacuum?token=${token}`);
  for (const part of ["VACU", "anitor", "db-2", "sweep"]) {
    await visit(`${base}/#/locks?q=${part}`);
    await link("Look for it in the history").press("Enter");
    await heading("History");
    assert.deepEqual(await page.locator("tbody a").allInnerTexts(), ["tenants/7/vacuum"]);
    await sees(/^lost/, row("vacuum"));
  }
}

export async function anExactNameComesFirst({ base, put, send, session, acquire }) {
  const owner = await session("planner", "db-3");
  const around = (name) => [..."abcdef"].map((letter) => `${letter}/${name}`);
  for (const name of [...around("zeta"), "zeta", ...around("omega")]) await acquire(name, owner);
  for (const name of [...around("omega").map((name) => `${name}-key`), "omega"]) await put(name, "1");
  for (const name of ["sigma", ...around("sigma")]) {
    const { token } = await acquire(name, owner);
    await send("DELETE", `locks/${name}?token=${token}`);
  }
  for (const name of [...around("theta"), "theta"]) {
    await put(name, "1");
    await send("DELETE", `kv/${name}`);
  }
  await visit(`${base}/#/locks?q=zeta`);
  await link("a/zeta").waitFor();
  assert.equal(await page.locator("tbody a").first().innerText(), "zeta");
  for (const [text, place] of [
    ["ZETA", "locks/zeta"],
    ["omega", "keys/omega"],
    ["sigma", "locks/sigma"],
    ["theta", "keys/theta"],
  ]) {
    await find(text, /^\d+ results$/);
    await page.waitForURL(`${base}/#/${place}`);
    // The arrival closes all dialogs, so the next search must come after it.
    await page.getByRole("heading", { name: text }).first().waitFor();
  }
  await send("DELETE", `sessions/${owner}`);
}
