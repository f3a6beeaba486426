// The list of locks and elections. The server searches, sorts and counts.

import { html } from "../lit/lit-html.js";
import { read } from "../core/api.js";
import { lockName, number, shown } from "../core/format.js";
import { filtered, lockId } from "../core/place.js";
import { scope, seesAllLocks } from "../core/rights.js";
import { LIMIT, hostChips, pager, prefixChip, searchField, tabs } from "../ui/filters.js";
import { queueTone } from "../ui/problems.js";
import { table } from "../ui/table.js";
import { heading, holder, link, marked, path, since } from "../ui/text.js";

/** @param {Place} place */
export async function load({ params: { q, prefix, host, only, sort, reverse, offset } }) {
  const [locks, redis, nodes] = await Promise.all([
    read("/v1/browse/locks", { q, prefix, host, only, sort, reverse, offset, limit: LIMIT }),
    read("/v1/browse/keys", { prefix: "redis/" }),
    read("/v1/browse/keys", { prefix: "zk/", limit: 1 }),
  ]);
  return { ...locks, redis, hasNodes: nodes.keys.length + nodes.folders.length > 0 };
}

/** @param {LockList & {redis: KeyList, hasNodes: boolean}} data @param {Place} place @param {Overview} overview */
export function view({ locks, total, found, counts, hosts, redis, hasNodes }, place, overview) {
  const { q, prefix, host, only = "", sort = "wait" } = place.params;
  /** @param {string} label @param {string} value @param {number} count */
  const tab = (label, value, count) => ({ label, count, href: filtered({ only: value }), current: only === value });
  return [
    heading("Locks", {
      count: found === total ? number(total) : `${number(found)} of ${number(total)}`,
      detail: link("#/history", "History of jobs and lost locks"),
      tools: tabs("Kind", [
        tab("All", "", counts.all),
        tab("With a queue", "queued", counts.queued),
        tab("Elections", "elections", counts.elections),
      ]),
    }),
    searchField("Search locks", "finds it anywhere in a name, a holder or a note"),
    prefixChip(prefix),
    hostChips(hosts, host),
    table({
      label: "Locks",
      rows: locks,
      key: lockId,
      host: (lock) => lock.holder.host,
      sorted: sort,
      columns: [
        ...lockColumns(overview, q),
        {
          head: "Note",
          kind: "quiet wide-only clip",
          width: "17%",
          cell: (lock) => marked(shown(lock.holder.note ?? "binary"), q),
        },
      ],
      empty: q ? noMatch(q) : total ? "No lock matches." : noLocks(hasNodes || redis.folders.length > 0),
    }),
    pager(found, place),
    redisLocks(redis),
    hasNodes
      ? html`<p class="more"><small>ZooKeeper locks are ${link("#/locks/zk", "ephemeral nodes")}</small></p>`
      : "",
  ];
}

/** @param {string} q */
const noMatch = (q) =>
  html`No lock matches. ${link(`#/history?q=${encodeURIComponent(q.trim())}`, "Look for it in the history")}`;

/** @param {boolean} hasForeignLocks */
function noLocks(hasForeignLocks) {
  if (!seesAllLocks()) return `No lock that you may see is held. ${scope()}.`;
  return html`${hasForeignLocks ? "No lock has a claim" : "Nobody holds a lock"}.
    <code>ringfence lock run NAME -- COMMAND</code> takes one.`;
}

/**
 * Redis' clients keep their locks as keys, in one folder for each database.
 * @param {KeyList} list
 */
function redisLocks({ folders }) {
  const links = folders.flatMap(({ prefix = "" }) => {
    const database = /^redis\/(\d+)\/$/.exec(prefix)?.[1];
    return database ? [" ", link(`#/keys?prefix=${encodeURIComponent(prefix)}`, `database ${database}`)] : [];
  });
  return links.length ? html`<p class="more"><small>Redis locks are with the keys:${links}</small></p>` : "";
}

/** @param {Queue} lock */
export function lockBadge({ election, permits, owning }) {
  const text = election
    ? "election"
    : permits
      ? `${number(owning)} of ${number(permits)}`
      : owning > 1
        ? `${number(owning)} share it`
        : "";
  return text && html` <span class="badge beside ${election ? "accent" : ""}">${text}</span>`;
}

/** @param {Overview} overview @returns {Column<LockRow>[]} */
export const lockColumns = (overview, query = "") => [
  {
    head: "Lock",
    kind: "top",
    sort: "name",
    cell: (lock) => [
      html`<a href="#/locks/${lockId(lock)}" title=${lockName(lock)}>${path(lockName(lock), query)}</a>`,
      lockBadge(lock),
    ],
  },
  { head: "Holder", kind: "below", sort: "holder", width: "26%", cell: (lock) => holder(lock.holder, query) },
  {
    head: "Held for",
    kind: "figure top-end",
    sort: "held",
    width: 100,
    cell: (lock) => since(lock.holder.granted_wall_ms),
  },
  {
    head: "Waiting",
    kind: "figure below-end",
    sort: "waiting",
    width: 84,
    cell: (lock) => (lock.waiting ? html`${number(lock.waiting)}<span class="phone-only"> waiting</span>` : ""),
  },
  {
    head: "Longest wait",
    kind: "figure wide-only",
    sort: "wait",
    width: 116,
    cell: (lock) => html`<span class=${queueTone(lock, overview)}>${since(lock.waiting_since_wall_ms)}</span>`,
  },
];
