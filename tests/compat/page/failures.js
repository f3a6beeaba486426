// A cluster of three loses one member after another.

import assert from "node:assert/strict";
import { audit, button, confirm, expectFaults, heading, link, page, row, sees, visit } from "./browser.js";
import { holdNightlyJob, threeMembers } from "./members.js";

async function theMembersFitEveryWidth() {
  const usual = page.viewportSize();
  await button("Make leader…").first().waitFor();
  for (const width of [1000, 1024, 1100, 1280, 1339, 1340]) {
    await page.setViewportSize({ ...usual, width });
    const cut = await page.locator(".members").evaluate((members) => {
      const edge = (element) => Math.round(element.getBoundingClientRect().right);
      const buttons = [...members.querySelectorAll("button")];
      return buttons.filter((one) => edge(one) > Math.min(edge(members), edge(one.closest("td")))).length;
    });
    assert.equal(cut, 0, `buttons are cut off at ${width} pixels`);
  }
  await page.setViewportSize(usual);
}

export async function thePageOutlivesItsMember() {
  const [first, second, third] = await threeMembers();
  await holdNightlyJob(first);
  await visit(`${first.base}/#/cluster`);
  await heading("Safe if one member fails");
  await theMembersFitEveryWidth();
  await button("Make leader…").first().press("Enter");
  await page.keyboard.type("maintenance");
  await confirm("Hand over", /Node \d leads now/);
  await page.getByRole("table", { name: "Leaders" }).getByRole("row").nth(2).waitFor();
  await audit("cluster");

  await visit(`${first.base}/#/?last=1h`);
  await heading("Everything works");
  first.kill();
  await sees("Node 1 stopped answering");
  await heading(/at \d\d:\d\d:\d\d/i);
  await link("Go on with node 2").waitFor();
  await audit("member-gone");
  await link("Go on with node 2").press("Enter");
  await page.waitForURL(`${second.base}/#/?last=1h`);
  await heading("One more failure stops all writes");
  await heading("Node 1 is down");
  await page.getByRole("slider").press("ArrowLeft");
  await sees(/\d\d:\d\d:\d\d/, page.getByRole("slider"));
  await audit("overview");

  third.kill();
  await heading("Writes are stopped: nobody leads");
  await visit(`${second.base}/#/locks/jobs%2Fnightly`);
  await row("holds it").waitFor();
  assert.ok(await button("Release by force…").isDisabled());
  await sees("Buttons work again once a member leads");
  expectFaults(/net::ERR_/);
}
