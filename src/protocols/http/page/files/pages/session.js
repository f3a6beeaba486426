// One session, with the locks and keys that end with it.

import { html } from "../lit/lit-html.js";
import { ask, hasStatus, read, withQuery } from "../core/api.js";
import {
  clock,
  commandLine,
  counted,
  duration,
  keyName,
  number,
  precise,
  program,
  programOnHost,
} from "../core/format.js";
import { keyId, lockId } from "../core/place.js";
import { actionButton, reasonField } from "../ui/action.js";
import { copyButton } from "../ui/copy.js";
import { LIMIT, pager } from "../ui/filters.js";
import { table } from "../ui/table.js";
import { beside, empty, fact, heading, holderProcess, path, renewal, section, since, whereabouts } from "../ui/text.js";
import { lockColumns } from "./locks.js";

/** @typedef {[SessionList, LockList, {bound: Keyed[], keys: number} | undefined]} Data */

/** @param {Place} place @returns {Promise<Data>} */
export async function load({ name: session, params: { offset } }) {
  const [list, locks] = await Promise.all([
    read("/v1/browse/sessions", { session }),
    read("/v1/browse/locks", { session, offset, limit: LIMIT }),
  ]);
  if (!list.found) return [list, locks, undefined];
  const details = await read(`/v1/sessions/${session}?stale`).catch((error) => {
    if (!hasStatus(error, 403, 404)) throw error;
  });
  return [list, locks, details];
}

/** @param {Data} data @param {Place} place @param {Overview} overview */
export function view([{ sessions }, { locks, found }, details], place, overview) {
  const [session] = sessions;
  const crumbs = html`<a href="#/sessions">Sessions</a>`;
  if (!session) return [heading(place.name, { crumbs }), empty("This session has ended, or your role may not see it.")];
  const tools = html`<div class="thumb row">
    ${copyButton("Copy link", location.href)}${closeButton(session, "risky")}
  </div>`;
  return [
    heading(program(session), { crumbs, tools }),
    html`<dl class="facts">
      ${fact("Session", session.session, whereabouts(session))}
      ${fact("Open for", since(session.opened_wall_ms), `since ${clock(session.opened_wall_ms)}`)}
      ${fact("Lease", renewal(session, session.opened_wall_ms), `${duration(session.ttl_ms - session.renewed_ms_ago)} of ${precise(session.ttl_ms)} left`)}
    </dl>`,
    section("Locks", `holds ${number(session.holds)}, waits for ${number(session.waits)}`, [
      table({
        label: "Its locks",
        rows: locks,
        key: lockId,
        host: (lock) => lock.holder.host,
        columns: lockColumns(overview),
        empty: "It has claimed no lock.",
      }),
      found > LIMIT ? pager(found, place) : "",
    ]),
    details &&
      section(
        "Keys and claims",
        `${number(details.keys)} in all`,
        table({
          label: "Its keys",
          kind: "headless",
          rows: details.bound,
          key: keyId,
          empty: "Nothing is bound to it.",
          columns: [{ head: "Key", cell: (key) => html`<a href="#/keys/${keyId(key)}">${path(keyName(key))}</a>` }],
        }),
      ),
  ];
}

/** @param {Session} session @param {string} kind */
export const closeButton = (session, kind) =>
  session.may_close ? actionButton("Close…", () => close(session), kind) : "";

/** @param {Session} session */
const close = (session) =>
  closeSession(
    session,
    `It loses ${counted(session.holds, "lock")}, ${counted(session.waits, "place")} in queues and ${counted(session.keys, "key")} now.`,
  );

/** @param {Who} session @param {string} loss @returns {Action} */
export const closeSession = (session, loss) => ({
  title: `Close the session of ${programOnHost(session)}?`,
  body: html`<p><strong>${holderProcess(session)}</strong>${beside(`session ${session.session}`)}</p>
    <p>${loss} The program finds out when it next reaches the cluster, and may go on working until then.</p>
    ${reasonField("goes into the history and the member's log")}`,
  verb: "Close session",
  final: true,
  command: () => commandLine("session close", [session.session]),
  async send({ reason }) {
    await ask("DELETE", withQuery(`/v1/sessions/${session.session}`, { force: "true", reason }));
    return `Closed the session of ${programOnHost(session)}`;
  },
});
