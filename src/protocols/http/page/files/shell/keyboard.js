// Keyboard shortcuts.

import { html } from "../lit/lit-html.js";
import { filtered, here } from "../core/place.js";
import { lettersOff } from "../core/settings.js";
import { element } from "../core/state.js";
import { explain } from "../ui/dialog.js";
import { openFinder } from "./find.js";

const KEYS = {
  "Ctrl K": "Find locks, keys, sessions and hosts",
  "/": "Go to this page's search field",
  "j or ↓": "Next row",
  "k or ↑": "Previous row",
  Enter: "Open the row",
  h: "Show only the row's host",
  "← →": "Move through time in a chart",
  Esc: "Close a dialog, or leave a field or a table",
  "?": "Show this list",
};

export const explainKeys = () =>
  explain(
    "Keyboard shortcuts",
    html`<dl>
      ${Object.entries(KEYS).map(
        ([key, effect]) =>
          html`<dt><kbd>${key}</kbd></dt>
            <dd>${effect}</dd>`,
      )}
    </dl>`,
  );

/**
 * The element that had the focus before `/`.
 * @type {HTMLElement | undefined}
 */
let origin;

/** @param {HTMLElement} from @param {number} step */
function move(from, step) {
  const rows = [...(from.closest("table") ?? document).querySelectorAll("tbody tr:has(a)")];
  rows[rows.findIndex((row) => row.contains(from)) + step]?.querySelector("a")?.focus();
}

/** @param {HTMLElement} from */
function keepHost(from) {
  const host = from.closest("tr")?.dataset.host;
  const { part, name, params } = here();
  if (!host) return;
  location.hash =
    part && !name ? filtered({ host: params.host === host ? "" : host }) : `#/locks?host=${encodeURIComponent(host)}`;
}

/** @param {HTMLElement} from */
function goToField(from) {
  const field = element("main .search input");
  origin = from;
  if (field) field.focus();
  else openFinder();
}

function returnFocus() {
  element("main")?.focus({ preventScroll: true });
  origin?.focus();
  origin = undefined;
}

/** @param {KeyboardEvent} event @returns {(() => unknown) | undefined} */
function shortcut({ key, ctrlKey, metaKey, altKey, target }) {
  if (!(target instanceof HTMLElement) || altKey) return;
  if (ctrlKey || metaKey) return key.toLowerCase() === "k" ? openFinder : undefined;
  const [down, up] = [() => move(target, 1), () => move(target, -1)];
  if (target.matches("input")) return { ArrowDown: down, Enter: down, Escape: returnFocus }[key];
  if (key.length > 1)
    return target.closest("tbody") ? { ArrowDown: down, ArrowUp: up, Escape: returnFocus }[key] : undefined;
  if (!lettersOff.get())
    return { j: down, k: up, h: () => keepHost(target), "/": () => goToField(target), "?": explainKeys }[key];
}

/** @param {KeyboardEvent} event */
export function onKey(event) {
  if (event.isComposing || element("dialog[open], .sign-in")) return;
  const action = shortcut(event);
  if (!action) return;
  event.preventDefault();
  action();
}
