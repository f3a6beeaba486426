// Tests the page's words about a holder's lease.

import assert from "node:assert/strict";
import { once } from "node:events";
import { button, dialog, expectFaults, page, sees, visit } from "./browser.js";
import { client, holdNightlyJob, start, threeMembers, until } from "./members.js";

/** With a renewal this old, a clock that lags on a busy machine can't make it look new. */
const SILENCE_MS = 10_000;

export async function aRenewalFromBeforeAnOutageIsNotShownAsRecent() {
  const [first, second, third] = await threeMembers();
  const holder = await holdNightlyJob(first);
  const lease = async () => (await first.send("GET", "browse/lock?name=jobs/nightly")).holders[0].lease;
  await until("the renewal to age", async () => (await lease()).renewed_ms_ago > SILENCE_MS);
  await visit(`${first.base}/#/locks/jobs%2Fnightly`);
  const facts = page.locator(".facts");

  second.kill();
  third.kill();
  await sees("Buttons work again once a member leads");
  assert.match(await facts.innerText(), /this member sees no renewals now/);

  await second.restart();
  await sees("No renewal seen yet", facts);
  await until("a renewal to show", async () => {
    await first.send("POST", `sessions/${holder}/renew`);
    return /Renewed .* ago/.test(await facts.innerText());
  });
  await visit("about:blank");
  first.kill();
  second.kill();
  expectFaults(/net::ERR_|status of 503/);
}

export async function aDurationKeepsItsSecondUnit({ base, send }) {
  const { session } = await send("POST", "sessions?ttl=1795s");
  await visit(`${base}/#/sessions/${session}`);
  await sees("of 29 min 55 s left");
  await send("DELETE", `sessions/${session}`);
}

export async function aFrozenHolderIsNotCalledAlive({ base, send }) {
  const holder = start(client, ["--endpoints", base, "lock", "run", "killed", "--ttl", "1h", "--", "sleep", "600"]);
  await until("the lock", async () => (await send("GET", "locks/killed")).owning === 1);
  const [{ session }] = (await send("GET", "browse/lock?name=killed")).holders;
  holder.kill("SIGSTOP");
  await visit(`${base}/#/locks/killed`);
  await sees(/^Renewed .* ago$/, page.locator(".facts"));
  assert.doesNotMatch(await page.locator(".facts").innerText(), /alive/);
  assert.equal(await page.locator(".facts .pulse").count(), 0);
  await button("Release by force…").press("Enter");
  await sees(/^Renewed .* ago$/, dialog);
  assert.doesNotMatch(await dialog.innerText(), /renews/);
  await page.keyboard.press("Escape");
  await send("DELETE", `sessions/${session}`);
  holder.kill();
  holder.kill("SIGCONT");
  await once(holder, "exit");
}
