// Users whose logins and rights change while the page is open.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { button, confirm, dialog, expectFaults, heading, page, sees, visit } from "./browser.js";
import { client, home, oneMember } from "./members.js";

const PASSWORD = "wonderland";

async function signIn(name) {
  await heading("Sign in to Ringfence");
  await page.getByLabel("Name").fill(name);
  await page.getByLabel("Password").fill(PASSWORD);
  await page.keyboard.press("Enter");
}

/** Starts a member with a lock and a key, and signs in as `bob`, whose role has these rights. */
async function signedInWith(rights, fragment) {
  const member = await oneMember();
  const ringfence = (line) =>
    execFileSync(client, ["--endpoints", member.base, "--timeout=2m", ...line.split(" ")], {
      env: { HOME: home },
      input: PASSWORD,
      encoding: "utf8",
    });
  await member.put("shop/banner", "before");
  await member.acquire("jobs/nightly", await member.session("backup", "web-1"));
  ringfence(`role put team ${rights}`);
  ringfence("user add bob --role team --password-file -");
  ringfence("access on --admin alice");
  await visit(`${member.base}/#/${fragment}`);
  await signIn("bob");
  return { ...member, ringfence };
}

async function leave(member) {
  await visit("about:blank");
  member.kill();
  expectFaults(/status of 40[13]/);
}

export async function typedTextOutlivesTheLogin() {
  const member = await signedInWith("--read shop/* --write shop/*", "keys/shop%2Fbanner");
  await button("Edit").press("Enter");
  await dialog.getByLabel("Value").fill("a long text");
  member.ringfence("user delete bob");
  await sees("Your login has ended");
  member.ringfence("user add bob --role team --password-file -");
  await signIn("bob");
  assert.equal(await dialog.getByLabel("Value").inputValue(), "a long text");
  await confirm("Save as version 2", "Saved version 2");
  await leave(member);
}

export async function aRefusedWriteNamesTheWrite() {
  const member = await signedInWith("--read shop/* --write shop/*", "keys");
  await button("New key").press("Enter");
  await dialog.getByLabel("Name").fill("bank/rate");
  await button("Create", dialog).press("Enter");
  await sees("You may not write bank/rate", dialog);
  await leave(member);
}

export async function anEmptyListSpeaksOnlyOfWhatTheRoleSees() {
  const member = await signedInWith("--read shop/*", "locks");
  await sees("No lock that you may see is held. You see shop/.");
  for (const [fragment, text] of [
    ["", "No lock that you may see has a queue"],
    ["sessions", "No session that you may see is open"],
    ["keys?prefix=jobs/", "There is no key here that you may see"],
  ]) {
    await visit(`${member.base}/#/${fragment}`);
    await sees(text);
  }
  await leave(member);
}
