// Signing in, and the view of a narrow role.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { audit, button, expectFaults, heading, link, page, row, sees, visit } from "./browser.js";
import { ODD, client, home } from "./members.js";

async function submit(label, text) {
  await page.getByLabel(label).fill(text);
  await page.keyboard.press("Enter");
}

export async function aNarrowRoleSeesItsPart({ base, session, acquire }) {
  const ringfence = (line) =>
    execFileSync(client, ["--endpoints", base, "--timeout=2m", ...line.split(" ")], {
      env: { HOME: home },
      input: "wonderland",
      encoding: "utf8",
    });
  await acquire("jobs/nightly", await session("backup", "web-1"));
  ringfence("role put team --read shop/* --lock jobs/*");
  ringfence("user add bob --role team --password-file -");
  ringfence("access on --admin alice");
  await visit(`${base}/#/locks`);
  await heading("Sign in to Ringfence");
  await page.getByLabel("Name").fill("bob");
  await submit("Password", "wrong");
  await page.getByRole("alert").waitFor();
  await audit("sign-in");
  await submit("Password", "wonderland");
  await sees("You see shop/ and jobs/");

  await page.reload();
  await link("jobs/nightly").waitFor();
  assert.equal(await link(ODD).count(), 0);
  assert.equal(await link("Callers").count(), 0);
  await visit(`${base}/#/runs`);
  await row("left").waitFor();
  assert.equal(await button("Retry").count(), 0);
  await visit(`${base}/#/locks/jobs%2Fnightly`);
  await sees("on web-1");
  assert.equal(await button("Release by force…").count(), 0);

  const token = ringfence("login alice --out -");
  ringfence("user delete bob");
  await sees("Your login has ended");
  await button("Use a token").click();
  await submit("Token", "something else");
  await sees("the token wasn't issued by this cluster");
  await submit("Token", token);
  await button("Release by force…").waitFor();
  await button("Menu").click();
  await button("Sign out").click();
  await heading("Sign in to Ringfence");
  const kept = await page.evaluate(() => JSON.stringify([localStorage, sessionStorage, document.cookie]));
  assert.ok(!kept.includes(token.trim()));
  expectFaults(/status of 40[13]/);
}
