// Takes a claim away by force. The request names the token, so it never hits a later holder.

import { html } from "../lit/lit-html.js";
import { ask, read, withQuery } from "../core/api.js";
import { age, commandLine, lockName, program, programOnHost } from "../core/format.js";
import { lockId } from "../core/place.js";
import { reasonField } from "../ui/action.js";
import { holder, renewal } from "../ui/text.js";

const REASON_HINT = "goes into the history and the audit trail";
/** The lock's page lists at most this many claims, so a dialog finds its own among them. */
const CLAIMS_MAX = 1000;

/** @param {Named} lock @param {Claim} claim @param {string} [reason] */
const claimPath = (lock, { token }, reason) => withQuery(`/v1/locks/${lockId(lock)}`, { token, reason });

/** @param {Named} lock @param {Claim} claim @param {string} [reason] */
function command(lock, claim, reason) {
  if (lock.name === undefined) return `curl -X DELETE "${location.origin}${claimPath(lock, claim)}"`;
  const why = !reason ? [] : reason.startsWith("-") ? [`--reason=${reason}`] : ["--reason", reason];
  return commandLine("lock release", [lock.name], ["--token", String(claim.token), "--force", ...why]);
}

/** @param {string} role @param {Who | undefined} who @param {string} detail */
const party = (role, who, detail) =>
  html`<dt>${role}</dt>
    <dd>
      <strong>${who ? holder(who) : "Nobody"}</strong>
      <p><small>${detail}</small></p>
    </dd>`;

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
  const next = lock.owning === 1 || lock.permits ? lock.waiters[0] : undefined;
  const otherwise = lock.owning > 1 ? "The other holders keep it." : "The lock will be free.";
  return html`<dl>
    ${party("Loses it", claim, "If it still runs, it may go on writing. Only storage that checks tokens refuses it.")}
    ${
      lease &&
      html`<dt>Its lease</dt>
        <dd>${renewal(lease, claim.claimed_wall_ms)}</dd>`
    }
    ${party("Gets it", next, next ? `It has waited for ${age(next.claimed_wall_ms)}.` : otherwise)}
  </dl>`;
}

/** @param {LockStory} lock @param {Claim} claim */
function effectOfRemoval(lock, claim) {
  const detail = lock.holders.some(({ token }) => token === claim.token)
    ? "It has got the lock meanwhile, and loses it."
    : `It has waited for ${age(claim.claimed_wall_ms)}, and gets an error. If the lock has passed to it by then, it loses the lock.`;
  return html`<dl>${party("Leaves", claim, detail)}</dl>`;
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
