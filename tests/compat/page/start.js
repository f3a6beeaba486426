// The first visit to an unused member.

import assert from "node:assert/strict";
import { audit, button, heading, page, visit } from "./browser.js";
import { client, start } from "./members.js";

export async function aNewcomerRunsThreeCommands({ base }) {
  await visit(base);
  await heading("Three commands to start with");
  const commands = await page.locator(".command code").allTextContents();
  const running = [];
  for (const [index, command] of commands.entries()) {
    running.push(start(client, command.split(" ").slice(1)));
    await page.getByRole("listitem").nth(index).getByRole("img", { name: "Done" }).waitFor();
  }
  assert.equal(running.length, 3);
  await audit("start");
  running.forEach((child) => child.kill());
  await button("Show the overview").press("Enter");
  await heading("Everything works");
}

export async function thePageIsSmall() {
  const files = await page.evaluate(async () => {
    await document.fonts.ready;
    const entries = performance
      .getEntries()
      .filter(({ name, encodedBodySize }) => encodedBodySize && !name.includes("/v1/"));
    return entries.map(({ name, encodedBodySize }) => ({ name, bytes: encodedBodySize }));
  });
  assert.ok(
    files.some(({ name }) => name.endsWith(".woff2")),
    "the font counts, too",
  );
  const total = files.reduce((sum, { bytes }) => sum + bytes, 0);
  console.log(`the page transfers ${total} bytes in ${files.length} files`);
  assert.ok(total < 150_000);
}
