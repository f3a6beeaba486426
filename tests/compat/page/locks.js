// Locks, sessions and the finder.

import assert from "node:assert/strict";
import { audit, button, confirm, dialog, focused, heading, link, page, row, sees, visit } from "./browser.js";
import { ODD, until } from "./members.js";

const { keyboard } = page;

export async function anOperatorReleasesALockByKeyboard({ base, session, acquire, send }) {
  const { token } = await acquire("billing/invoices", await session("invoice-run", "web-3"), "October run");
  const waiting = (count) =>
    until("the queue", async () => (await send("GET", "locks/billing/invoices")).waiting === count);
  const next = acquire("billing/invoices", await session("ledger-close", "worker-7"));
  await waiting(1);
  const removed = assert.rejects(acquire("billing/invoices", await session("refunds", "worker-4")));
  await waiting(2);
  await acquire(ODD, await session(ODD, "web-4"), ODD);
  await visit(`${base}/#/locks`);
  await link(ODD).waitFor();
  await audit("locks");

  // Parts of the holder, its host and its note.
  for (const part of ["e-run", "WEB-3", "october"]) {
    await visit(`${base}/#/locks?q=${part}`);
    await page.locator("mark").getByText(part).waitFor();
    assert.deepEqual(await page.locator("tbody a").allInnerTexts(), ["billing/invoices"]);
  }
  await visit(`${base}/#/locks`);
  await link(ODD).waitFor();

  await keyboard.press("/");
  await keyboard.type("VOICE");
  await link(ODD).waitFor({ state: "detached" });
  await keyboard.press("ArrowDown");
  await keyboard.press("Enter");
  await sees("on web-3, process 4411");
  await button("Remove from queue…", row("refunds")).press("Enter");
  await keyboard.type("started twice");
  await confirm("Remove from queue", "refunds on worker-4 no longer waits");
  await removed;

  await button("Release by force…").press("Enter");
  await keyboard.type(`it's ${ODD}`);
  await sees("ledger-close", dialog);
  await sees(`ringfence lock release billing/invoices --token ${token} --force --reason 'it'\\''s ${ODD}'`);
  await audit("release");
  await keyboard.press("Enter");
  await focused("Released. ledger-close holds it now");
  assert.ok((await next).token > token);
  await sees(`“it's ${ODD}”`, row("by force"));
  await sees(/\d\d:\d\d:\d\d to \d\d:\d\d:\d\d/, row("lost by force"));
  await sees(new RegExp(`^${token}$`), row("lost by force"));
  await audit("lock");
  await visit(`${base}/#/events`);
  await sees("released billing/invoices by force");
}

export async function aLongListPagesAndStandsStill({ base, session, acquire, send }) {
  const owner = await session("migrate-db", "worker-9");
  await Promise.all(Array.from({ length: 52 }, (_, index) => acquire(`tenants/${index + 10}`, owner)));
  await visit(`${base}/#/locks?prefix=tenants/`);
  await link("Next 2").press("Enter");
  await link("tenants/61").hover();
  await acquire("tenants/60a", owner);
  await button("1 new").waitFor();
  assert.equal(await link("tenants/60a").count(), 0);
  await button("1 new").click();
  await keyboard.press("j");
  await focused("tenants/60a");
  await keyboard.press("h");
  await page.waitForURL(/host=worker-9/);
  await link("tenants/10").waitFor();

  await button("Menu").click();
  await page.getByLabel("Single-letter keys").uncheck();
  await keyboard.press("Escape");
  await link("tenants/10").press("j");
  await focused("tenants/10");
  await send("DELETE", `sessions/${owner}`);
}

export async function theFinderLeadsToASession({ base, send }) {
  await visit(`${base}/#/sessions`);
  await sees("billing/invoices", row("ledger-close"));
  await audit("sessions");
  await keyboard.press("Control+k");
  await keyboard.insertText("worker-7");
  await sees("holds 1 lock", dialog);
  await audit("find");
  await keyboard.press("ArrowUp");
  await keyboard.press("Enter");
  await heading("ledger-close");
  await button("Close…").press("Enter");
  await keyboard.type("its host is gone");
  await confirm("Close session", "Closed the session of ledger-close on worker-7");
  await sees("This session has ended");
  assert.equal((await send("GET", "locks/billing/invoices")).owning, 0);
  await visit(`${base}/#/locks/billing/invoices`);
  await sees("Nobody holds it");
  await sees('lost: an operator closed its session ("its host is gone")');
  await sees('value "October run"');
}
