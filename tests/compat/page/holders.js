// Locks with several holders, which run the same program on several hosts.

import assert from "node:assert/strict";
import { audit, button, dialog, heading, page, row, sees, visit } from "./browser.js";
import { until } from "./members.js";

const PROGRAM = "inventory-reconciliation-worker";
const hostOf = (number) => `reconciler-7d9f8b6c5d-0${number}.eu-central-1.internal`;

/** Queues a claim for each query, on two hosts in turn. Each process's id is 101 plus its place. */
async function claim({ base, send }, name, queries) {
  const sessions = [];
  const answers = [];
  for (const [index, query] of queries.entries()) {
    const owner = encodeURIComponent(`${hostOf(index % 2)} ringfence[${101 + index}]: ${PROGRAM}`);
    const { session } = await send("POST", `sessions?ttl=1h&owner=${owner}`);
    sessions.push(session);
    answers.push(fetch(`${base}/v1/locks/${name}/acquire?session=${session}&${query}`, { method: "POST" }));
    await until("the claim", async () => {
      const { owning, waiting } = await send("GET", `locks/${name}`);
      return owning + waiting > index;
    });
  }
  await visit(`${base}/#/locks/${name}`);
  await heading(name);
  await sees(`process ${100 + queries.length}`);
  return async () => {
    for (const session of sessions) await send("DELETE", `sessions/${session}`);
    await Promise.all(answers);
  };
}

/** Opens a dialog, and returns the ids of the processes that it names. */
async function namedBy(opener) {
  await opener.press("Enter");
  return (await dialog.innerText()).match(/(?<=process )\d+/g)?.map(Number);
}

export async function theReleaseDialogNamesEveryNextHolder(member) {
  const leave = await claim(member, "stock", ["", "shared", "shared", "shared", "", "shared"]);
  assert.deepEqual(await namedBy(button("Release by force…")), [101, 102, 103, 104]);
  await sees("3 get it", dialog);
  await audit("next-holders");
  await page.keyboard.press("Escape");
  await leave();

  const leavePermits = await claim(member, "slots", ["permits=2", "permits=2", "permits=2", "permits=2"]);
  assert.deepEqual(await namedBy(button("Release by force…", row("process 102"))), [102, 103]);
  await page.keyboard.press("Escape");
  await leavePermits();
}

export async function sharedHoldersCanBeToldApart(member) {
  const leave = await claim(member, "catalogue", ["shared", "shared", "shared", "", "shared"]);
  await audit("holders");
  assert.deepEqual(await namedBy(button("Release by force…", row("process 103"))), [103]);
  await sees("The other holders keep it", dialog);
  await page.keyboard.press("Escape");
  assert.deepEqual(await namedBy(button("Remove from queue…", row("process 104"))), [104, 105]);
  await page.keyboard.press("Escape");
  await visit(`${member.base}/#/sessions?q=${PROGRAM}`);
  await heading("Sessions");
  await sees("process 105");
  await audit("holders-sessions");
  await leave();
}
