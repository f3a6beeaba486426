// One lock: the facts that an operator needs to decide, then its queue and its history.

import { html } from "../lit/lit-html.js";
import { read } from "../core/api.js";
import { clock, counted, duration, keyName, lockName, number, precise, program, shown, zone } from "../core/format.js";
import { resumedAt, standing } from "../core/leases.js";
import { filtered } from "../core/place.js";
import { isAdmin } from "../core/rights.js";
import { now } from "../core/state.js";
import { actionButton } from "../ui/action.js";
import { copyButton } from "../ui/copy.js";
import { icon } from "../ui/icons.js";
import { queueTone } from "../ui/problems.js";
import { table } from "../ui/table.js";
import {
  beside,
  fact,
  heading,
  holderLink,
  holderProcess,
  link,
  moment,
  path,
  renewal,
  section,
  since,
  whereabouts,
} from "../ui/text.js";
import { explained } from "./history.js";
import { release, removeFromQueue } from "./lock-actions.js";
import { lockChart } from "./lock-chart.js";
import { lockKeys } from "./lock-keys.js";
import { lockBadge } from "./locks.js";

/** Rows of each list, until the user asks for all. */
const ROWS = 6;

/** @param {Place} place */
export const load = ({ name, params }) => read(`/v1/browse/lock?name=${name}`, { limit: params.all ? 1000 : 100 });

/** @param {LockStory} lock @param {Place} place @param {Overview} overview */
export function view(lock, { params }, overview) {
  const [first] = lock.holders;
  const rows = params.all ? Infinity : ROWS;
  /** @type {Hold[]} */
  const holds = [
    ...lock.holders
      .map((claim) => ({
        ...claim,
        from_wall_ms: claim.granted_wall_ms ?? now(),
        to_wall_ms: Math.max(now(), claim.granted_wall_ms ?? 0),
      }))
      .reverse(),
    ...lock.history,
  ];
  /** @param {number} count */
  const more = (count, listed = rows) =>
    count > listed
      ? html`<p class="more">${link(filtered({ all: "true" }), `${number(count - listed)} more`)}</p>`
      : "";
  const isOfKeys = !first && (lock.key_count > 0 || holds.some((hold) => hold.node));
  const tools = html`<div class="thumb row">
    ${copyButton("Copy link", location.href)}
    ${first && lock.owning === 1 && isAdmin() ? actionButton("Release by force…", () => release(lock, first), "risky") : ""}
  </div>`;
  return html`${heading(path(lockName(lock)), { crumbs: html`<a href="#/locks">Locks</a>`, count: lockBadge(lock), tools })}
  ${first || !lock.key_count ? html`<dl class="facts">${first ? facts(lock, first) : nobody(lock)}</dl>` : ""}
  ${lock.key_count ? lockKeys(lock, more(lock.key_count, lock.keys.length)) : ""}
  ${holds.length && !isOfKeys ? lockChart(lock, holds, queueTone(lock, overview)) : ""}
  ${lock.owning > 1 ? section("Holders", `${number(lock.owning)} hold it`, [holders(lock, rows), more(lock.owning)]) : ""}
  ${isOfKeys ? "" : section("Queue", lock.waiting > 1 ? `${number(lock.waiting)} wait, in this order` : "", [queue(lock, rows), more(lock.waiting)])}
  ${section("History", extent(lock, isOfKeys), [history(holds.slice(0, rows)), more(holds.length)])}`;
}

/** @param {LockStory} lock */
const nobody = (lock) =>
  lock.keys_partial
    ? fact("Holder", "Not known", "Your role may not read all of its keys.")
    : fact("Holder", "Nobody holds it", "The next claim gets it at once.");

/**
 * Says what the history covers.
 * @param {LockStory} lock @param {boolean} isOfKeys
 */
function extent({ name = "", history_since_wall_ms }, isOfKeys) {
  if (name.startsWith("redis/")) return "Redis' locks aren't recorded";
  const what = isOfKeys || /^zk(\/|$)/.test(name) ? "nodes that ended with their sessions" : "complete";
  return `${what} since ${clock(history_since_wall_ms)}, ${zone()}`;
}

/** @param {Lease} lease @param {number} claimedAt */
function leaseFact(lease, claimedAt) {
  const left = `runs out in ${duration(lease.ttl_ms - lease.renewed_ms_ago)} unless renewed`;
  const meanings = {
    renewed: left,
    late: left,
    unknown: "this member sees no renewals now",
    unconfirmed: `since the cluster resumed at ${clock(resumedAt(), true)}`,
  };
  return fact("Lease", renewal(lease, claimedAt), meanings[standing(lease, claimedAt)]);
}

/** @param {LockStory} lock @param {Holder} claim */
function facts({ owning, usual_hold_ms }, claim) {
  const { lease } = claim;
  return [
    fact(owning > 1 ? "First holder" : "Holder", program(claim), whereabouts(claim)),
    fact("Held for", since(claim.granted_wall_ms), usual_hold_ms === null ? "" : `usually ${precise(usual_hold_ms)}`),
    lease && leaseFact(lease, claim.claimed_wall_ms),
    fact("Token", number(claim.token), claim.mode),
    fact(
      "Note",
      shown(claim.note ?? "binary") || "–",
      lease && link(`#/sessions/${claim.session}`, `Its session, ${counted(lease.locks, "lock")}`),
    ),
  ];
}

/** @param {Claim} claim */
const note = ({ note }) => note && beside(`“${shown(note)}”`);

/** @param {LockStory} lock @param {number} rows */
const holders = (lock, rows) =>
  table({
    label: "Holders",
    rows: lock.holders.slice(0, rows),
    key: (claim) => claim.token,
    columns: [
      {
        head: "Holder",
        kind: "top",
        cell: (claim) => [holderLink(claim), beside(`token ${claim.token}`), note(claim)],
      },
      { head: "Held for", kind: "figure top-end", width: 100, cell: (claim) => since(claim.granted_wall_ms) },
      {
        head: "Lease",
        kind: "below",
        width: 220,
        cell: (claim) => claim.lease && renewal(claim.lease, claim.claimed_wall_ms),
      },
      {
        head: "",
        kind: "figure",
        width: 150,
        cell: (claim) =>
          isAdmin() ? actionButton("Release by force…", () => release(lock, claim), "small risky") : "",
      },
    ],
  });

/** @param {LockStory} lock @param {number} rows */
const queue = (lock, rows) =>
  table({
    label: "Queue",
    kind: "headless",
    rows: lock.waiters.slice(0, rows),
    key: (claim) => claim.token,
    empty: "Nobody waits.",
    columns: [
      { head: "Place", kind: "quiet", width: rows > ROWS ? 44 : 20, cell: (_, index) => index + 1 },
      {
        head: "Waiter",
        cell: (claim) => html`${holderLink(claim)}${claim.mode === "shared" ? beside("shared") : ""}${note(claim)}`,
      },
      {
        head: "Waiting for",
        kind: "figure",
        width: 100,
        cell: (claim) => html`<span title="Token ${claim.token}">${duration(now() - claim.claimed_wall_ms)}</span>`,
      },
      {
        head: "",
        kind: "figure",
        width: 46,
        cell: (claim) =>
          isAdmin()
            ? actionButton(icon("more"), () => removeFromQueue(lock, claim), "bare", { name: "Remove from queue…" })
            : "",
      },
    ],
  });

/** @param {Hold} hold */
function ending(hold) {
  const { ended, by, reason } = hold;
  if (!ended) return html`<b class="accent">holds it</b>`;
  if (ended !== "forced") return explained(hold);
  const mark = html`<span class="critical">lost by force</span>`;
  return [mark, by && `, ${shown(by)}`, reason && beside(`“${shown(reason)}”`)];
}

/**
 * A past hold's node, and its holder's id and value.
 * @param {Hold} hold
 */
function details(hold) {
  const [rest] = /(?<=, )(session 0x|id \d|value ").*/s.exec(hold.holder ?? "") ?? [];
  const parts = [hold.node && keyName(hold.node), rest && shown(rest)].filter(Boolean);
  return parts.length ? html`<p><small>${parts.join(", ")}</small></p>` : "";
}

/** @param {Hold[]} holds */
const history = (holds) =>
  table({
    label: "History",
    rows: holds,
    key: (hold) => `${hold.token} ${hold.node?.key}`,
    empty: "No member remembers a holder.",
    columns: [
      {
        head: "Time",
        kind: "quiet below-end",
        width: 160,
        cell: (hold) => [moment(hold.from_wall_ms, true), " to ", hold.ended ? moment(hold.to_wall_ms, true) : "now"],
      },
      { head: "Token", kind: "quiet", width: 150, cell: (hold) => hold.token },
      {
        head: "Holder",
        kind: "wrap top",
        width: "22%",
        cell: (hold) => html`<span title=${shown(hold.holder ?? hold.owner)}>${holderProcess(hold)}</span>`,
      },
      {
        head: "Held for",
        kind: "figure top-end",
        width: 100,
        cell: (hold) => (hold.ended ? precise : duration)(hold.to_wall_ms - hold.from_wall_ms),
      },
      { head: "Ended", kind: "wrap below", cell: (hold) => [ending(hold), details(hold)] },
    ],
  });
