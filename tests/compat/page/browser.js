// One tab of Chromium that all tests share, and the checks that every screen must pass.

import assert from "node:assert/strict";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { certificate } from "./certificate.js";
import { PATIENCE_MS } from "./members.js";

const [, , , executablePath, pictures] = process.argv;
const DESKTOP = { width: 1360, height: 800 };
const LAPTOP = { width: 1024, height: 768 };
const PHONE = { width: 360, height: 780 };

export const browser = await chromium.launch({
  executablePath,
  args: ["--no-sandbox", `--ignore-certificate-errors-spki-list=${certificate.keyHash}`],
});

export async function newPage() {
  const page = await browser.newPage({ viewport: DESKTOP });
  page.setDefaultTimeout(PATIENCE_MS);
  return page;
}

export const page = await newPage();

/** Script errors, CSP violations, failed requests and requests to strangers. */
export const faults = [];
page.on("pageerror", (error) => faults.push(error.stack));
page.on("console", (message) => message.type() === "error" && faults.push(message.text()));
page.on("dialog", (dialog) => {
  faults.push(dialog.type() === "beforeunload" ? "it asks before it unloads" : "a user's script ran");
  void dialog.dismiss();
});
page.on(
  "request",
  (request) => /^https?:\/\/127\.0\.0\.1:/.test(request.url()) || faults.push(`it asks ${request.url()}`),
);

/** Removes the faults that a test has caused on purpose. */
export const expectFaults = (pattern) => faults.push(...faults.splice(0).filter((fault) => !pattern.test(fault)));

export const button = (name, within = page) => within.getByRole("button", { name, exact: true });
export const link = (name) => page.getByRole("link", { name, exact: true });
export const heading = (name) => page.getByRole("heading", { name }).first().waitFor();
export const row = (hasText) => page.getByRole("row").filter({ hasText });
export const sees = (text, within = page) => within.getByText(text).first().waitFor();
export const focused = (text) => page.locator(":focus:not(main)").filter({ hasText: text }).waitFor();
export const dialog = page.getByRole("dialog");

/** Opens a URL with the pointer out of the way: rows under it would stand still. */
export async function visit(url) {
  await page.mouse.move(0, 0);
  await page.goto(url);
}

/** Presses a dialog's main button, and waits for the report. */
export async function confirm(verb, report) {
  await button(verb, dialog).press("Enter");
  await focused(report);
}

/** Leaves a dialog that has typed text. */
export async function discard() {
  await page.keyboard.press("Escape");
  await button("Discard", dialog).press("Enter");
  await dialog.waitFor({ state: "detached" });
}

/** Checks that a small laptop cuts off no cell but a preview. */
async function auditCells(name) {
  await page.setViewportSize(LAPTOP);
  if (pictures) await page.screenshot({ path: `${pictures}/${name}-laptop.png`, caret: "initial" });
  const cut = await page
    .locator("td:not(.clip), td .clip")
    .evaluateAll((cells) => cells.filter((cell) => cell.scrollWidth > cell.clientWidth).map((cell) => cell.innerText));
  assert.deepEqual(cut, [], `${name} cuts off cells`);
}

/** Checks WCAG 2.2 AA and the width: in the dark on a phone, and in the light on a desktop. */
export async function audit(name) {
  await auditCells(name);
  if (await page.evaluate(() => !window.axe)) await page.evaluate(axe.source);
  for (const [colorScheme, viewport] of [
    ["dark", PHONE],
    ["light", DESKTOP],
  ]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(viewport);
    if (pictures) await page.screenshot({ path: `${pictures}/${name}-${colorScheme}.png`, caret: "initial" });
    const found = await page.evaluate(async () => {
      // A refresh in the middle of the check would show axe half of each screen.
      const hold = Promise.withResolvers();
      const { json } = Response.prototype;
      Response.prototype.json = function () {
        return json.call(this).finally(() => hold.promise);
      };
      const runOnly = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"];
      const { violations } = await window.axe.run({ runOnly, preload: false, resultTypes: ["violations"] });
      Response.prototype.json = json;
      hold.resolve();
      const excess = document.documentElement.scrollWidth - innerWidth;
      return [
        ...violations.flatMap(({ nodes }) => nodes.map((node) => `${node.target}: ${node.failureSummary}`)),
        ...(excess > 0 ? [`${excess} pixels too wide`] : []),
      ];
    });
    assert.deepEqual(found, [], `${name}, ${colorScheme}: ${found.join("\n")}`);
  }
}
