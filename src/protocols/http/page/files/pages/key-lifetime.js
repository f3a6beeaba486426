// How long a key lives, and what a write from the page would do to that.

import { html } from "../lit/lit-html.js";
import { read } from "../core/api.js";
import { duration, programOnHost } from "../core/format.js";
import { keyId } from "../core/place.js";
import { scope } from "../core/rights.js";
import { mayExpire } from "./key-writes.js";

/**
 * Reads the time until the key's own expiry. Null if it has none.
 * @param {Keyed} key
 */
async function remainingMs(key) {
  const folder = `/v1/browse/keys?prefix=${keyId(key)}`;
  /** @type {KeyList} */
  const { keys } = await read(folder, { limit: 1 });
  return keys.find((row) => keyId(row) === keyId(key))?.remaining_ms ?? null;
}

/** @param {Key} key */
export async function expiryNote(key) {
  const ms = await remainingMs(key);
  return ms === null ? "" : html`<p>The key expires in ${duration(ms)}, and keeps that expiry.</p>`;
}

/** @param {boolean} isRequired */
const permanence = (isRequired) =>
  html`<label class="row"
    ><input type="checkbox" name="permanent" ?required=${isRequired} />Restore it as a permanent key</label
  >`;

/** @param {string} why */
const consent = (why) =>
  html`<p class="warning">${why}</p>
    ${permanence(true)}`;

/**
 * Says how long a deleted key will live once its version `old` is restored.
 * @param {Key} old
 */
export async function revivalNote({ session }) {
  if (!session) return "";
  /** @type {SessionList} */
  const { sessions } = await read("/v1/browse/sessions", { session });
  const [owner] = sessions;
  return owner
    ? html`<p>The key ends with its session again, that of ${programOnHost(owner)}.</p>
        ${permanence(false)}`
    : consent(`The session of this version has ended${scope() ? ", or your role may not see it" : ""}.`);
}

/**
 * A key's versions don't record whether it had an expiry.
 * @param {Key} old
 */
export function unknownExpiryNote(old) {
  if (!mayExpire(old)) return "";
  return consent("The restored key has no expiry. If it is a Redis lock, it never ends.");
}

/**
 * A key that exists keeps its present session, whichever the restored version had.
 * @param {Key} old @param {Key} newest
 */
export function sessionChange(old, newest) {
  if (old.session === newest.session) return "";
  return newest.session
    ? html`<p>The key still ends with its present session.</p>`
    : html`<p>That version ended with a session. The key has none now, and stays permanent.</p>`;
}
