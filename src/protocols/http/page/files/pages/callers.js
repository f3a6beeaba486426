// The busiest callers of the last minute, on all members.

import { html } from "../lit/lit-html.js";
import { read } from "../core/api.js";
import { counted, number, shown, size } from "../core/format.js";
import { filtered } from "../core/place.js";
import { LIMIT, chips } from "../ui/filters.js";
import { table } from "../ui/table.js";
import { heading } from "../ui/text.js";

const ORDERS = ["Requests", "Refusals", "Bytes", "Watches", "Sessions"];
/** @type {Params} */
const NAMELESS = { anonymous: "Anonymous", machine: "Machine token", rejected: "Bad credentials" };

/** @param {Place} place */
export const load = ({ params }) => read("/v1/cluster/top", { sort: params.sort, limit: LIMIT });

/**
 * The busiest entry, and the second if it has a tenth of all.
 * @template {{requests: number}} Count @param {Count[]} counts @param {(count: Count) => string} name
 */
function shares(counts, name) {
  const total = counts.reduce((sum, { requests }) => sum + requests, 0);
  return counts
    .filter(({ requests }, index) => !index || (index === 1 && requests >= total / 10))
    .map((count) => html`<div><small>${number((100 * count.requests) / total)}%</small> ${name(count)}</div>`);
}

/** @param {string} head @param {"refusals" | "watches" | "sessions"} field @returns {Column<Caller>} */
const figure = (head, field) => ({
  head,
  kind: "figure wide-only",
  width: 84,
  cell: (caller) => (caller[field] ? number(caller[field]) : ""),
});

/** @param {Top} top @param {Place} place */
export function view(top, { params }) {
  const notes = [
    ...top.silent_members.map((id) => `Node ${id} didn't answer, so its callers are missing.`),
    ...top.older_members.map((id) => `Node ${id} runs an older version, so its callers are missing.`),
  ];
  if (top.missed_requests_max)
    notes.push(
      `There are too many callers to count exactly. Each may have sent up to ${counted(top.missed_requests_max, "more request")}.`,
    );
  return [
    heading("Callers", {
      detail: `${counted(top.requests, "request")} in the last ${Math.ceil(top.window_ms / 1000)} s`,
    }),
    notes.map((note) => html`<p class="warning">${note}</p>`),
    chips(
      "Sort by",
      ORDERS.map((label) => {
        const sort = label.toLowerCase();
        return { label, href: filtered({ sort }), current: sort === (params.sort ?? "requests") };
      }),
    ),
    table({
      label: "Callers",
      kind: "two-lines callers",
      rows: top.callers,
      key: ({ identity, user, address }) => `${identity} ${address} ${user}`,
      empty: "No client has called in the last minute.",
      columns: [
        {
          head: "Caller",
          kind: "top wrap",
          cell: ({ identity, user, address }) =>
            html`<div>${user ? html`<b>${shown(user)}</b>` : NAMELESS[identity]}</div>
              <small>${address}</small>`,
        },
        {
          head: "Calls",
          kind: "below",
          cell: ({ calls }) => shares(calls, (call) => `${call.protocol} ${call.method}`),
        },
        {
          head: "Prefixes",
          kind: "prefixes",
          cell: ({ prefixes }) => shares(prefixes, (count) => `${shown(count.prefix, count.prefix_base64)}*`),
        },
        { head: "Requests", kind: "figure top-end", width: 92, cell: ({ requests }) => number(requests) },
        figure("Refused", "refusals"),
        {
          head: "Bytes",
          kind: "figure wide-only",
          width: 112,
          cell: (caller) =>
            html`<div>${size(caller.bytes_in)} <small>in</small></div>
              ${size(caller.bytes_out)} <small>out</small>`,
        },
        figure("Watches", "watches"),
        figure("Sessions", "sessions"),
      ],
    }),
    html`<p class="foot">
      Calls and prefixes are estimated from a sample. ${top.more ? "Quieter callers aren't shown." : ""}
    </p>`,
  ];
}
