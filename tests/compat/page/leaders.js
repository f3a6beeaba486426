// The leaders of the cluster, and those of clients' elections.

import assert from "node:assert/strict";
import { audit, button, dialog, heading, page, row, sees, visit } from "./browser.js";
import { client, start, threeMembers, until } from "./members.js";

export async function aHandOverWarnsOfAHigherPriority() {
  const members = await threeMembers((id) => [`leader_priority = ${id < 3 ? 1 : 0}`]);
  const [first] = members;
  await until("a preferred leader", async () => {
    const { cluster, nodes } = await first.send("GET", "overview");
    return [1, 2].includes(cluster.leader) && nodes.every((node) => node.leader_priority !== null);
  });
  await visit(`${first.base}/#/cluster`);
  await heading("Safe if one member fails");
  await button("Make leader…", row("Node 3")).press("Enter");
  await sees("Node 3 will hand over to node 1 or node 2", dialog);
  await audit("priority");
  await page.keyboard.press("Escape");
  await button("Make leader…", row(/Node [12]/)).press("Enter");
  await sees("The leader hands over", dialog);
  assert.equal(await dialog.getByText("won't last").count(), 0);
  await visit("about:blank");
  members.forEach((member) => member.kill());
}

export async function anElectionStaysOneAfterARestart() {
  const members = await threeMembers();
  const [first] = members;
  const words = ["elect", "run", "scheduler", "--value", "web-1", "--ttl", "1h", "--", "sleep", "600"];
  const candidate = start(client, ["--endpoints", first.base, "--timeout=2m", ...words]);
  // Another member may serve the campaign, and tells this one a moment later.
  await until("the election", async () => (await first.send("GET", "browse/locks")).counts.elections === 1);
  // The candidate must not campaign again, which would mark the name anew.
  candidate.kill("SIGSTOP");
  await Promise.all(members.map((member) => member.stop()));
  await Promise.all(members.map((member) => member.restart()));
  await until("the restart", async () => (await first.send("GET", "elections/scheduler")).leader);
  await visit(`${first.base}/#/locks`);
  await sees("election", row("scheduler"));
  await visit("about:blank");
  candidate.kill("SIGKILL");
  members.forEach((member) => member.kill());
}
