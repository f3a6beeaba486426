// The ended holds of many locks: each attempt of a job, with its outcome, machine and duration.

import { html } from "../lit/lit-html.js";
import { read } from "../core/api.js";
import { clock, lockName, precise, shown, zone } from "../core/format.js";
import { filtered, lockId } from "../core/place.js";
import { LIMIT, prefixChip, searchField, tabs } from "../ui/filters.js";
import { table } from "../ui/table.js";
import { heading, holderProcess, link, moment, path } from "../ui/text.js";

/** The server's limit for `offset`. */
const OFFSET_MAX = 2000;

/** @param {Place} place */
export const load = ({ params: { q, prefix, failed, offset } }) =>
  read("/v1/browse/history", { q, prefix, failed, offset, limit: LIMIT });

/** @param {Hold} hold */
export const explained = ({ lost, outcome, explanation }) =>
  html`<span class=${lost || outcome === "failed" ? "critical" : ""}>${shown(explanation)}</span>`;

/** @param {{holds: (Hold & Named)[], more: boolean, since_wall_ms: number}} data @param {Place} place */
export function view({ holds, more, since_wall_ms }, { params }) {
  const offset = Number(params.offset) || 0;
  /** @param {string} label @param {string} failed */
  const tab = (label, failed) => ({ label, href: filtered({ failed }), current: (params.failed ?? "") === failed });
  return [
    heading("History", {
      crumbs: html`<a href="#/locks">Locks</a>`,
      detail: `Outcomes and lost holds since ${clock(since_wall_ms)}, ${zone()}`,
      tools: tabs("Kind", [tab("All", ""), tab("Failed or lost", "true")]),
    }),
    searchField("Search the history", "finds it anywhere in a name, a holder or a note"),
    prefixChip(params.prefix),
    table({
      label: "Ended holds",
      rows: holds,
      key: (hold) => `${hold.token} ${lockId(hold)}`,
      empty: "No such hold is on record.",
      columns: [
        {
          head: "Lock",
          kind: "top",
          cell: (hold) => html`<a href="#/locks/${lockId(hold)}">${path(lockName(hold), params.q)}</a>`,
        },
        { head: "Began", kind: "quiet below-end", width: 150, cell: (hold) => moment(hold.from_wall_ms, true) },
        { head: "Holder", kind: "wrap", cell: holderProcess },
        {
          head: "Held for",
          kind: "figure top-end",
          width: 100,
          cell: (hold) => precise(hold.to_wall_ms - hold.from_wall_ms),
        },
        { head: "Ended", kind: "wrap below", cell: explained },
      ],
    }),
    html`<div class="foot row">
      <span class="grow"><code>ringfence lock history</code> reaches further back.</span>
      ${offset ? link(filtered({ offset: Math.max(0, offset - LIMIT) }), "Newer") : ""}
      ${more && offset + LIMIT <= OFFSET_MAX ? link(filtered({ offset: offset + LIMIT }), "Older") : ""}
    </div>`,
  ];
}
