// Resuming the stuck runs of a real saga worker.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createServer } from "node:http";
import { audit, page, visit } from "./browser.js";
import { ODD, client } from "./members.js";

/** Starts a saga worker and its service. Charges fail, except for two runs. */
async function openShop(base) {
  const calls = [];
  const service = createServer(({ url, headers }, response) => {
    const id = headers["ringfence-run"];
    calls.push(`${id} ${url}`);
    if (url === "/ship" && id === "slow") return;
    if (url === "/charge" && !["slow", "typo"].includes(id)) response.writeHead(503).end(`closed ${ODD}`);
    else response.end();
  });
  await new Promise((resolve) => service.listen(0, "127.0.0.1", resolve));
  const at = `http://127.0.0.1:${service.address().port}`;
  const worker = spawn(client, ["--endpoints", base, "saga", "work", "-", "--ttl=1m"], {
    stdio: ["pipe", "ignore", "inherit"],
  });
  process.on("exit", () => worker.kill("SIGKILL"));
  worker.stdin.end(`format = 2
    name = "shop/order"
    version = 1
    step = [
      { name = "reserve", run = "${at}/reserve", undo = "${at}/release" },
      { name = "charge", run = "${at}/charge", undo = "${at}/refund" },
      { name = "approval", wait = "signal" },
      { name = "ship", run = "${at}/ship", within = "1h" },
    ]`);
  return { calls, close: () => (worker.kill(), service.close(), service.closeAllConnections()) };
}

export async function anOperatorResumesStuckRuns({ base, put }) {
  const shop = await openShop(base);
  for (const id of ["paid", "unwanted", "left", "slow"]) await put(`shop/order~saga/new/${id}`, "{}");
  await put("shop/order~saga/new/typo", "{item");
  for (const id of ["paid", "typo"]) await put(`shop/order~saga/signal/${id}/approval`, "");
  await put("shop/idle~saga/new/early", "{}");
  await put("shop/idle~saga/run/00/damaged", "[");
  await visit(`${base}/#/runs`);
  const row = (id) => page.getByRole("row").filter({ has: page.getByText(id, { exact: true }) });
  await page.getByRole("heading", { name: "5 need you" }).waitFor();
  await row("paid").getByText(`503 Service Unavailable: closed ${ODD}`).waitFor();
  await row("paid").getByRole("img", { name: "charge: failed" }).waitFor();
  await row("slow").getByText("Waits for its signal").waitFor();
  await row("slow").getByRole("button", { name: "Signal…" }).press("Enter");
  await page.getByRole("dialog").getByLabel("Data").fill('{"by":"ada"}');
  await page.getByRole("dialog").getByRole("button", { name: "Send" }).press("Enter");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  await row("slow").getByRole("img", { name: "ship: now" }).waitFor();
  await row("early").getByText("no living worker").waitFor();
  await row("damaged").getByText("unreadable").waitFor();
  await audit("runs");

  await row("paid").getByRole("button", { name: "Skip…" }).press("Enter");
  await page.getByText("ringfence saga skip shop/order paid").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Skip" }).press("Enter");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  await row("unwanted").getByRole("button", { name: "Undo…" }).press("Enter");
  await page.getByRole("dialog").getByRole("button", { name: "Undo" }).press("Enter");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  // Unreadable input is never retried by itself, so only the button can end this run.
  await put("shop/order~saga/input/typo", "{}");
  await row("typo").getByRole("button", { name: "Retry" }).press("Enter");

  await page.getByRole("link", { name: "Undone", exact: true }).press("Enter");
  await row("unwanted").getByText("Undone").first().waitFor();
  await page.getByRole("link", { name: "Done", exact: true }).press("Enter");
  for (const id of ["paid", "typo"]) await row(id).getByRole("img", { name: "ship: done" }).waitFor();
  await row("paid").getByRole("img", { name: "charge: skipped" }).waitFor();
  await row("paid").getByRole("button", { name: "History" }).press("Enter");
  await page.getByRole("dialog").getByText("charge: skipped").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Close" }).press("Enter");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  assert.deepEqual(
    shop.calls.filter((call) => /refund|release/.test(call)),
    ["unwanted /refund", "unwanted /release"],
  );
  await page.getByLabel("Saga and id").pressSequentially("shop ty");
  await row("paid").waitFor({ state: "detached" });
  await row("typo").waitFor();

  shop.close();
  await page.getByRole("link", { name: "Runs" }).press("Enter");
  await row("left").getByText("No living worker knows version 1").waitFor();
  await row("left").getByRole("button", { name: "Retry" }).press("Enter");
  await row("left").getByText("Asked to retry").waitFor();
  await page.getByRole("button", { name: "Undo all stuck…" }).press("Enter");
  await page.getByText("ringfence saga undo shop/order --stuck").waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Undo" }).press("Enter");
  for (const id of ["left", "slow"]) await row(id).getByText("Asked to undo").waitFor();
}
