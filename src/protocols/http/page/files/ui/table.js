// Tables whose rows never move under the pointer or the focus.

import { html, nothing } from "../lit/lit-html.js";
import { repeat } from "../lit/directives/repeat.js";
import { filtered, here } from "../core/place.js";
import { element, redraw, state } from "../core/state.js";
import { icon } from "./icons.js";
import { empty } from "./text.js";

/** @typedef {{key: string | number, row: any, group?: string, gone?: boolean}} Line */

/**
 * The lines on the screen, by the table's label.
 * @type {Map<string, {visit: number, lines: Line[]}>}
 */
const drawn = new Map();

/** @param {string} label */
function isInUse(label) {
  const body = element(`table[aria-label="${label}"] tbody`);
  // On a touch screen, :hover sticks to the last tap.
  return body?.matches(matchMedia("(hover: hover)").matches ? ":hover, :has(:focus-visible)" : ":has(:focus-visible)");
}

/**
 * Keeps the order of a table in use. Its cells still update, and new rows wait.
 * @template Row @param {Table<Row>} table
 */
function steady({ label, rows, key, group }) {
  /** @type {Line[]} */
  let lines = rows.map((row) => ({ key: key(row), row, group: group?.(row) }));
  const before = drawn.get(label);
  if (before?.visit === state.visit && isInUse(label)) {
    const fresh = new Map(lines.map((line) => [line.key, line.row]));
    lines = before.lines.map((line) => ({ ...line, row: fresh.get(line.key) ?? line.row, gone: !fresh.has(line.key) }));
  }
  drawn.set(label, { visit: state.visit, lines });
  return { lines, waiting: rows.length - lines.filter((line) => !line.gone).length };
}

/** @template Row @param {Table<Row>} table */
export function table(table) {
  const { label, columns, kind = "two-lines", groupHead = String } = table;
  const { lines, waiting } = steady(table);
  if (!lines.length) return empty(table.empty);
  const showNew = () => {
    drawn.delete(label);
    redraw();
    element(`table[aria-label="${label}"] tbody a`)?.focus();
  };
  /** @param {Line} line @param {number} index */
  const draw = (line, index) => [
    line.group === lines[index - 1]?.group
      ? ""
      : html`<tr class="group">
          <th colspan=${columns.length}>${groupHead(line.group ?? "")}</th>
        </tr>`,
    tableRow(table, line, index),
  ];
  return html`<div class="table ${kind}">
    ${waiting ? html`<button class="news small primary" @click=${showNew}>${waiting} new</button>` : ""}
    <table aria-label=${label}>
      <thead>
        <tr>
          ${columns.map((column) => head(column, table))}
        </tr>
      </thead>
      <tbody @click=${openRow}>
        ${repeat(lines, (/** @type {Line} */ line) => line.key, draw)}
      </tbody>
    </table>
  </div>`;
}

/** @template Row @param {Table<Row>} table @param {Line} line @param {number} index */
const tableRow = ({ columns, selected, host }, { key, row, gone }, index) =>
  html`<tr
    class=${gone ? "gone" : key === selected ? "selected" : ""}
    title=${gone ? "No longer in this list" : nothing}
    data-host=${host?.(row) ?? nothing}
  >
    ${columns.map(({ kind, head, cell }) => html`<td class=${kind ?? ""} data-head=${head}>${cell(row, index)}</td>`)}
  </tr>`;

/** @template Row @param {Column<Row>} column @param {Table<Row>} table */
function head({ head, kind = "", width, sort }, table) {
  const isSorted = sort && sort === table.sorted;
  const isReversed = Boolean(here().params.reverse);
  // The server sorts figures from the greatest, and names from A.
  const order = kind.includes("figure") === isReversed ? "ascending" : "descending";
  let content = html`<span class=${!head || table.kind === "headless" ? "unseen" : ""}>${head || "Actions"}</span>`;
  if (sort && table.sorted) {
    const href = filtered({ sort, reverse: isSorted && !isReversed ? "true" : "" });
    content = html`<a href=${href}>${isSorted ? icon(order) : ""} ${head}</a>`;
  }
  return html`<th scope="col" class=${kind} width=${width ?? nothing} aria-sort=${isSorted ? order : nothing}>
    ${content}
  </th>`;
}

/**
 * A click anywhere in a row follows its first link, unless the user is selecting text.
 * @param {{target: Element}} event
 */
function openRow({ target }) {
  if (!target.closest("a, button") && !String(getSelection())) target.closest("tr")?.querySelector("a")?.click();
}
