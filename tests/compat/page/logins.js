// Users whose logins and rights change while the page is open.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { button, confirm, dialog, discard, expectFaults, heading, page, sees, visit } from "./browser.js";
import { certificate } from "./certificate.js";
import { client, freePorts, home, oneMember, server, start, until } from "./members.js";

const PASSWORD = "wonderland";

async function signIn(name) {
  await heading("Sign in to Ringfence");
  await page.getByLabel("Name").fill(name);
  await page.getByLabel("Password").fill(PASSWORD);
  await page.keyboard.press("Enter");
}

const commandLine =
  (...options) =>
  (line) =>
    execFileSync(client, [...options, "--timeout=2m", ...line.split(" ")], {
      env: { HOME: home },
      input: PASSWORD,
      encoding: "utf8",
    });

/** Starts a member with a lock and a key, and signs in as `bob`, whose role has these rights. */
async function signedInWith(rights, fragment) {
  const member = await oneMember();
  const ringfence = commandLine("--endpoints", member.base);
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
  await discard();
  await leave(member);
}

export async function aWriterEditsAKeyOnAnotherUsersSession() {
  const member = await signedInWith("--read * --write shop/*", "keys/shop%2Fowner");
  const headers = {
    Authorization: `Bearer ${member.ringfence("login alice --out -").trim()}`,
    Accept: "application/json",
  };
  const asAlice = async (method, path, body) =>
    (await fetch(`${member.base}/v1/${path}`, { method, body, headers })).json();
  const { session } = await asAlice("POST", "sessions?ttl=1h");
  const stored = () => asAlice("GET", "kv/shop/owner").then((key) => [key.value, key.session]);
  await asAlice("PUT", `kv/shop/owner?session=${session}`, "web-1");
  await button("Edit").press("Enter");
  await dialog.getByLabel("Value").fill("web-2");
  await confirm("Save as version 2", "Saved version 2");
  assert.deepEqual(await stored(), ["web-2", session]);
  await heading("owner version 2");
  await button("Restore…").press("Enter");
  await confirm("Restore", "Restored version 1");
  assert.deepEqual(await stored(), ["web-1", session]);

  await asAlice("DELETE", "kv/shop/owner");
  await heading("owner deleted");
  await button("Restore…").first().press("Enter");
  await button("Restore", dialog).press("Enter");
  await sees("Only the session's own user may bind a key to it", dialog);
  await dialog.getByLabel("Restore it as a permanent key").check();
  await confirm("Restore", "Restored version 3");
  assert.deepEqual(await stored(), ["web-1", null]);
  await leave(member);
}

export async function anEmptyListSpeaksOnlyOfWhatTheRoleSees() {
  const member = await signedInWith("--read shop/*", "locks");
  await sees("No lock that you may see is held. You see shop/.");
  for (const [fragment, text] of [
    ["", "No lock that you may see has a queue"],
    ["sessions", "No session that you may see is open"],
    ["keys?prefix=jobs/", "There is no key here that you may see"],
    ["changes?prefix=jobs/", "You may not read these keys"],
    ["changes", "You may read only some of these keys"],
  ]) {
    await visit(`${member.base}/#/${fragment}`);
    await sees(text);
  }
  await leave(member);
}

export async function theNextUserOverTlsSeesNothingOfTheLast() {
  const [port] = await freePorts(1);
  const base = `https://127.0.0.1:${port}`;
  const tls = ["--client-tls-cert", certificate.file, "--client-tls-key", certificate.keyFile];
  const member = start(server, ["--dev", "--client-listen", `127.0.0.1:${port}`, ...tls]);
  const ringfence = commandLine("--endpoints", base, "--cacert", certificate.file);
  await until("the member", async () => ringfence("kv put shop/secret before"));
  ringfence("role put shop --read shop/* --write shop/*");
  ringfence("role put bank --read bank/*");
  ringfence("user add bob --role shop --password-file -");
  ringfence("user add carol --role bank --password-file -");
  ringfence("access on --admin alice");
  await visit(`${base}/#/keys?prefix=shop/`);
  await signIn("bob");
  await button("New key").press("Enter");
  await dialog.getByLabel("Name").fill("shop/merger");
  await confirm("Create", "Created shop/merger");
  await button("New key").press("Enter");
  await dialog.getByLabel("Value").fill("a long text");

  ringfence("user delete bob");
  await signIn("carol");
  await sees("You see bank/");
  await sees("There is no key here that you may see");
  assert.equal(await page.getByText("merger").count(), 0);
  assert.equal(await page.locator("dialog").count(), 0);

  ringfence("user add bob --role shop --password-file -");
  await button("Menu").click();
  await button("Sign out").click();
  await signIn("bob");
  assert.equal(await dialog.getByLabel("Value").inputValue(), "a long text");
  await discard();
  await leave(member);
}
