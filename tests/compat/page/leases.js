// What the page says about a holder during an outage, and after it.

import assert from "node:assert/strict";
import { expectFaults, page, sees, visit } from "./browser.js";
import { holdNightlyJob, threeMembers, until } from "./members.js";

/** With a renewal this old, a clock that lags on a busy machine can't make it look new. */
const SILENCE_MS = 10_000;

export async function onlyARenewalShowsThatAHolderLives() {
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
    return (await facts.innerText()).includes("the holder is alive");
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
