// Takes a claim away by force. The request names the token, so it never hits a later holder.

import { html } from "../lit/lit-html.js";
import { ask, read, withQuery } from "../core/api.js";
import { age, commandLine, lockName, number, program, programOnHost } from "../core/format.js";
import { lockId } from "../core/place.js";
import { reasonField } from "../ui/action.js";
import { holderProcess, renewal } from "../ui/text.js";

const REASON_HINT = "goes into the history and the audit trail";
/** The lock's page lists at most this many claims, so a dialog finds its own among them. */
const CLAIMS_MAX = 1000;
/** A dialog names this many of the next holders. */
const NAMED_MAX = 10;

/** @param {Named} lock @param {Claim} claim @param {string} [reason] */
const claimPath = (lock, { token }, reason) => withQuery(`/v1/locks/${lockId(lock)}`, { token, reason });

/** @param {Named} lock @param {Claim} claim @param {string} [reason] */
function command(lock, claim, reason) {
  if (lock.name === undefined) return `curl -X DELETE "${location.origin}${claimPath(lock, claim)}"`;
  const why = !reason ? [] : reason.startsWith("-") ? [`--reason=${reason}`] : ["--reason", reason];
  return commandLine("lock release", [lock.name], ["--token", String(claim.token), "--force", ...why]);
}

/**
 * The token tells apart the claims of one process, and those of clients that name none.
 * @param {Claim} claim @param {string} detail
 */
const party = (claim, detail) =>
  html`<dd>
    <strong>${holderProcess(claim)}</strong>
    <p><small>Token ${claim.token}. ${detail}</small></p>
  </dd>`;

/**
 * The waiters that get the lock when this claim ends. The rule is that of the cluster's queues.
 * @param {LockStory} lock @param {Claim} claim
 */
function successors({ holders, waiters, owning, permits }, claim) {
  const queue = waiters.filter(({ token }) => token !== claim.token);
  const staying = queue.length < waiters.length ? owning : owning - 1;
  const mode = (staying ? holders[0] : queue[0])?.mode;
  const places = mode === "shared" ? Infinity : mode === "semaphore" ? (permits ?? 1) : 1;
  const end = queue.findIndex((waiter, index) => waiter.mode !== mode || staying + index >= places);
  return end < 0 ? queue : queue.slice(0, end);
}

/** @param {Claim[]} next */
const gainers = (next) =>
  html`<dt>${next.length > 1 ? `${number(next.length)} get it` : "Gets it"}</dt>
    ${next.slice(0, NAMED_MAX).map((claim) => party(claim, `It has waited for ${age(claim.claimed_wall_ms)}.`))}
    ${next.length > NAMED_MAX ? html`<dd>and the next ${number(next.length - NAMED_MAX)} in the queue</dd>` : ""}`;

/** @param {Named} lock */
async function presentHolder(lock) {
  // A linearizable read returns only after this member has applied the release.
  await read(`/v1/locks/${lockId(lock)}`, { limit: 1 });
  /** @type {LockStory} */
  const {
    holders: [first],
    owning,
  } = await read(`/v1/browse/lock?name=${lockId(lock)}`, { limit: 1 });
  return owning > 1 ? `${owning} hold it now` : `${first ? program(first) : "Nobody"} holds it now`;
}

/** @param {Named} lock @returns {Promise<LockStory>} */
const reread = (lock) => read(`/v1/browse/lock?name=${lockId(lock)}`, { limit: CLAIMS_MAX });

/** @param {unknown} effect */
const withReason = (effect) =>
  html`<div aria-live="polite">${effect}</div>
    ${reasonField(REASON_HINT)}`;

/**
 * Says that the claim has ended. Empty if it may still exist.
 * @param {LockStory} lock @param {Claim} claim
 */
function ended({ holders, waiters, owning, waiting }, claim) {
  const claims = [...holders, ...waiters];
  if (claims.length < owning + waiting || claims.some(({ token }) => token === claim.token)) return "";
  return html`<p class="warning">${programOnHost(claim)} no longer holds the lock or waits for it.</p>`;
}

/** @param {LockStory} lock @param {Holder} claim */
function effectOfRelease(lock, claim) {
  const { lease } = lock.holders.find(({ token }) => token === claim.token) ?? claim;
  const next = successors(lock, claim);
  const otherwise = lock.owning > 1 ? "The other holders keep it." : "The lock will be free.";
  return html`<dl>
    <dt>Loses it</dt>
    ${party(claim, "If it still runs, it may go on writing. Only storage that checks tokens refuses it.")}
    ${
      lease &&
      html`<dt>Its lease</dt>
        <dd>${renewal(lease, claim.claimed_wall_ms)}</dd>`
    }
    ${
      next.length
        ? gainers(next)
        : html`<dt>Gets it</dt>
            <dd>
              <strong>Nobody</strong>
              <p><small>${otherwise}</small></p>
            </dd>`
    }
  </dl>`;
}

/** @param {LockStory} lock @param {Claim} claim */
function effectOfRemoval(lock, claim) {
  const detail = lock.holders.some(({ token }) => token === claim.token)
    ? "It has got the lock meanwhile, and loses it."
    : `It has waited for ${age(claim.claimed_wall_ms)}, and gets an error. If the lock has passed to it by then, it loses the lock.`;
  const next = successors(lock, claim);
  return html`<dl>
    <dt>Leaves</dt>
    ${party(claim, detail)} ${next.length ? gainers(next) : ""}
  </dl>`;
}

/** @param {LockStory} lock @param {Holder} claim @returns {Action} */
export function release(lock, claim) {
  return {
    title: `Release ${lockName(lock)} by force?`,
    body: withReason(effectOfRelease(lock, claim)),
    follow: () => reread(lock).then((fresh) => withReason(ended(fresh, claim) || effectOfRelease(fresh, claim))),
    verb: "Release by force",
    final: true,
    command: ({ reason }) => command(lock, claim, reason),
    async send({ reason }) {
      await ask("DELETE", claimPath(lock, claim, reason));
      return `Released. ${await presentHolder(lock).catch(() => "")}`;
    },
  };
}

/** @param {LockStory} lock @param {Claim} claim @returns {Action} */
export const removeFromQueue = (lock, claim) => ({
  title: `Remove ${program(claim)} from the queue?`,
  body: withReason(effectOfRemoval(lock, claim)),
  follow: () => reread(lock).then((fresh) => withReason(ended(fresh, claim) || effectOfRemoval(fresh, claim))),
  verb: "Remove from queue",
  final: true,
  command: ({ reason }) => command(lock, claim, reason),
  async send({ reason }) {
    const { owner } = await ask("DELETE", claimPath(lock, claim, reason));
    return `Removed. ${programOnHost(claim)} ${owner ? "had just got the lock, and lost it" : "no longer waits"}`;
  },
});
