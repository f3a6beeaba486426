// A value, with marks on what differs from another version.

import { html } from "../lit/lit-html.js";
import { number, shown } from "../core/format.js";
import { sharedEnds } from "../core/lines.js";
import { keyId } from "../core/place.js";
import { change, compare } from "../core/values.js";

/** @typedef {import("../core/values.js").Line} Line */
/** @typedef {import("../core/values.js").Content} Content */

/** The page shows this many characters of a value. */
const LENGTH_MAX = 20_000;
/** The lines that stay above the first change when a long value is cut. */
const CONTEXT = 3;
/** Enough results for the versions on one screen. */
const REMEMBERED_MAX = 200;

/** @param {string} text */
const visible = (text) => shown(text.replaceAll("\t", "  "));

/** @param {string} text */
function coloured(text) {
  const [, field, literal, comma] = /^(\s*"[^"]*": )([^{[].*?)(,?)$/.exec(text) ?? [];
  return field ? [field, html`<span class="accent">${literal}</span>`, comma] : text;
}

/**
 * Marks the characters that differ, since a comma or a blank is easy to miss.
 * @param {string} text @param {string} other
 */
function withDifference(text, other) {
  const letters = [...text];
  const [start, end] = sharedEnds(letters, [...other]);
  /** @param {number} from @param {number} [to] */
  const part = (from, to) => visible(letters.slice(from, to).join(""));
  const differing = part(start, letters.length - end);
  return [part(0, start), differing && html`<mark>${differing}</mark>`, part(letters.length - end)];
}

/**
 * Finds the other half of a line that was replaced alone.
 * @param {Line[]} lines @param {number} index
 */
function counterpart(lines, index) {
  const first = lines[index]?.kind === "removed" ? index : index - 1;
  const [above, removed, added, below] = [-1, 0, 1, 2].map((step) => lines[first + step]);
  const isAlone = above?.kind !== "removed" && below?.kind !== "added";
  if (isAlone && removed?.kind === "removed" && added?.kind === "added") return first === index ? added : removed;
}

/** @param {Line} line @param {number} index @param {Line[]} lines */
function draw({ text, kind }, index, lines) {
  if (kind === "same") return html`<span>${coloured(visible(text))}</span>`;
  const other = counterpart(lines, index);
  const content = other ? withDifference(text, other.text) : visible(text);
  return kind === "added" ? html`<ins>${content}</ins>` : html`<del>${content}</del>`;
}

/**
 * Takes lines from `start` on, until each of the two versions has its share of characters.
 * @param {Line[]} lines @param {number} start
 */
function excerpt(lines, start) {
  const left = { removed: LENGTH_MAX, kept: LENGTH_MAX };
  /** @type {Line[]} */
  const taken = [];
  for (const { text, kind } of lines.slice(start)) {
    const share = kind === "removed" ? "removed" : "kept";
    if (left[share] > 0) taken.push({ text: text.slice(0, left[share]), kind });
    left[share] -= text.length + 1;
  }
  return { taken, isCut: start > 0 || Math.min(left.removed, left.kept) < -1 };
}

/** @param {Content} key @param {Content} [before] */
export function markedValue(key, before) {
  const lines = compare(key, before);
  const first = lines.findIndex(({ kind }) => kind !== "same");
  const start = excerpt(lines, 0).isCut ? Math.max(0, first - CONTEXT) : 0;
  const { taken, isCut } = excerpt(lines, start);
  return html`<pre class="value" tabindex="0">${taken.map(draw)}</pre>
    ${isCut ? html`<p><small>Only ${number(LENGTH_MAX)} characters are shown, from line ${number(start + 1)} on.</small></p>` : ""}`;
}

/**
 * Comparing large values takes too long to repeat at each refresh.
 * @param {(key: Key, before?: Key) => unknown} compute
 */
function remembered(compute) {
  const results = new Map();
  /** @param {Key} key @param {Key} [before] */
  return (key, before) => {
    const id = [keyId(key), key.mod_revision, key.modified_wall_ms, key.value_lost, before?.mod_revision].join();
    if (results.size > REMEMBERED_MAX) results.clear();
    if (!results.has(id)) results.set(id, compute(key, before));
    return results.get(id);
  };
}

export const versionValue = remembered(markedValue);
export const versionSummary = remembered(change);
