// Writes to keys that end by themselves: with an expiry, or with a session.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { audit, button, confirm, dialog, heading, page, sees, visit } from "./browser.js";

async function askRedis(port, line) {
  const redis = connect(port, "127.0.0.1");
  redis.write(`${line}\r\n`);
  const [answer] = await once(redis, "data");
  redis.end();
  return String(answer).trim();
}

export async function aRedisLockKeepsItsExpiry({ base, redisPort }) {
  const redis = (line) => askRedis(redisPort, line);
  await redis("SET audit worker-1 EX 5400");
  await redis("SET audit worker-2 EX 5400");
  const end = await redis("PEXPIRETIME audit");
  await visit(`${base}/#/keys/redis%2F0%2Faudit`);
  await sees("worker-2", page.locator(".value"));
  await button("Edit").press("Enter");
  await dialog.getByLabel("Value").fill("worker-3");
  await sees("keeps that expiry", dialog);
  await sees("redis-cli -n 0 SET audit worker-3 KEEPTTL", dialog);
  await confirm("Save as version 2", "Saved version 2");
  assert.equal(await redis("PEXPIRETIME audit"), end);
  await sees("worker-3", page.locator(".value"));
  await button("Restore…").last().press("Enter");
  await confirm("Restore", "Restored version 1");
  assert.equal(await redis("PEXPIRETIME audit"), end);
  await sees("worker-1", page.locator(".value"));

  await redis("DEL audit");
  await heading("deleted");
  await button("Restore…").first().press("Enter");
  await sees("If it is a Redis lock, it never ends", dialog);
  assert.equal(await dialog.locator("input:invalid").count(), 1);
  await page.keyboard.press("Escape");
}

export async function aRestoredKeyReturnsToItsSession({ base, session, send }) {
  const owner = await session("registrar", "web-8");
  const boundTo = async () => (await send("GET", "kv/services/web-8")).session;
  await send("PUT", `kv/services/web-8?session=${owner}`, "10.0.0.8");
  await send("DELETE", "kv/services/web-8");
  await visit(`${base}/#/keys/services%2Fweb-8`);
  await heading("web-8 deleted");
  await button("Restore…").press("Enter");
  await confirm("Restore", "Restored version 1");
  assert.equal(await boundTo(), owner);
  await heading("web-8 version 1");

  await send("DELETE", `sessions/${owner}`);
  await heading("web-8 deleted");
  await button("Restore…").first().press("Enter");
  await sees("The session of this version has ended", dialog);
  await audit("restore");
  await dialog.getByLabel("Restore it as a permanent key").check();
  await confirm("Restore", "Restored version 1");
  assert.equal(await boundTo(), null);
}
