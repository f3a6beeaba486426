// The list of sessions, grouped by host.

import { html } from "../lit/lit-html.js";
import { read } from "../core/api.js";
import { lockName, number, program, shown } from "../core/format.js";
import { lockId } from "../core/place.js";
import { seesAllKeys } from "../core/rights.js";
import { LIMIT, hostChips, pager, searchField } from "../ui/filters.js";
import { table } from "../ui/table.js";
import { beside, heading, marked, path, renewal, since } from "../ui/text.js";
import { closeButton } from "./session.js";

/** @param {Place} place */
export const load = ({ params: { q, host, offset } }) => read("/v1/browse/sessions", { q, host, offset, limit: LIMIT });

/** @param {Session} session */
function locks({ locks: [first], holds, waits }) {
  return (
    first && [
      first.holds ? "" : html`<small>waits for </small>`,
      html`<a href="#/locks/${lockId(first)}">${path(lockName(first))}</a>`,
      holds + waits > 1 ? beside(`and ${number(holds + waits - 1)} more`) : "",
    ]
  );
}

/** @param {SessionList} data @param {Place} place */
export function view({ sessions, total, found, hosts }, place) {
  const { q, host } = place.params;
  return [
    heading("Sessions", { count: found === total ? number(total) : `${number(found)} of ${number(total)}` }),
    searchField("Search sessions", "finds it anywhere in a program, a host or an id"),
    hostChips(hosts, host),
    table({
      label: "Sessions",
      rows: sessions,
      key: (session) => session.session,
      host: (session) => session.host,
      group: (session) => shown(session.host ?? "Unknown host"),
      groupHead: (name) => marked(name, q),
      empty: total
        ? "No session matches."
        : seesAllKeys()
          ? "No session is open."
          : "No session that you may see is open.",
      columns: [
        {
          head: "Program",
          kind: "top",
          cell: (session) => [
            html`<a href="#/sessions/${session.session}"><b>${marked(program(session), q)}</b></a>`,
            session.process && beside(`process ${session.process}`),
          ],
        },
        { head: "Locks", kind: "below", cell: locks },
        { head: "Lease", kind: "top-end", width: 200, cell: (session) => renewal(session, session.opened_wall_ms) },
        {
          head: "Keys",
          kind: "figure wide-only",
          width: 72,
          cell: (session) => (session.keys ? number(session.keys) : ""),
        },
        { head: "Open for", kind: "figure below-end", width: 104, cell: (session) => since(session.opened_wall_ms) },
        { head: "", kind: "figure wide-only", width: 96, cell: (session) => closeButton(session, "small") },
      ],
    }),
    pager(found, place),
  ];
}
