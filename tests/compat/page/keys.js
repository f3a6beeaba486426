// Browsing and changing keys.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { audit, button, confirm, dialog, expectFaults, heading, link, page, row, sees, visit } from "./browser.js";
import { ODD } from "./members.js";

export async function anOperatorEditsAndRestoresAKey({ base, put, send }) {
  const key = "config/checkout/features";
  const value = async () => (await send("GET", `kv/${key}`)).value;
  const first = '{"express":true,"split-pay":false,"id":9007199254740993}';
  await put(key, first);
  await put("config/checkout/limits/cart", "40");
  await put("config/checkout/banner", ODD);
  await visit(`${base}/#/keys`);
  for (const name of ["config/", "checkout/", "features"]) await link(name).press("Enter");
  await sees(ODD, row("banner"));
  await sees('"id": 9007199254740993');
  await button("Edit").press("Enter");
  await dialog.getByLabel("Value").fill(first.replace("false", "true"));
  await confirm("Save as version 2", "Saved version 2");
  assert.equal(await page.locator("ins").innerText(), '  "split-pay": true,');
  await audit("keys");

  await button("Restore…").press("Enter");
  await put(key, "meanwhile");
  await button("Restore", dialog).press("Enter");
  await sees("The key has changed since");
  assert.equal(await value(), "meanwhile");
  await page.keyboard.press("Escape");
  await heading("version 3");
  await button("Restore…").last().press("Enter");
  await confirm("Restore", "Restored version 1");
  assert.equal(await value(), first);
  expectFaults(/status of 412/);
}

export async function oddNamesKeepTheirBytes({ base, send }) {
  await send("PUT", "kv/odd/%FF/%FE", new Uint8Array([255, 0]));
  await visit(`${base}/#/keys?prefix=od`);
  await link("odd/").press("Enter");
  await heading("odd");
  await button("New key").press("Enter");
  await page.keyboard.insertText("a+b &?#%\u202e");
  await confirm("Create", "Created odd/a+b &?#%\\u{202e}");
  await link("a+b &?#%\\u{202e}").press("Enter");
  await heading("version 1");
  await row("1 key").getByRole("link").press("Enter");
  await row("binary, 2 B").getByRole("link").press("Enter");
  await button("Delete…").press("Enter");
  await confirm("Delete", "Deleted");
  assert.deepEqual(
    (await send("GET", "kv/odd/")).keys.map(({ key }) => key),
    ["odd/a+b &?#%\u202e"],
  );
}

export async function aRedisLockShowsItsRemainingTime({ base, redisPort }) {
  const redis = connect(redisPort, "127.0.0.1");
  const ask = async (line) => {
    redis.write(`${line}\r\n`);
    return String((await once(redis, "data"))[0]);
  };
  assert.equal(await ask("SET payroll worker-7 NX EX 5400"), "+OK\r\n");
  await visit(`${base}/#/locks`);
  await link("database 0").press("Enter");
  await sees(/expires in 1 h \d+ min/, row("payroll"));
  await visit(`${base}/#/locks/redis/0/payroll`);
  await sees("Redis' locks aren't recorded");
  await sees(/1 h \d+ min/, row("worker-7"));
  assert.equal(await ask("DEL payroll"), ":1\r\n");
  redis.end();
}
