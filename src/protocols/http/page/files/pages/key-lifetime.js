// How long a key lives, and what a write from the page would do to that.

import { html } from "../lit/lit-html.js";
import { Refused, read } from "../core/api.js";
import { duration, programOnHost } from "../core/format.js";
import { keyId } from "../core/place.js";
import { scope } from "../core/rights.js";
import { reworded } from "./key-writes.js";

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

/** @param {number} ms */
const wouldLoseExpiry = (ms) =>
  `This key expires in ${duration(ms)}, and a write from here would make it permanent. Change it with a Redis client: SET with KEEPTTL keeps the expiry.`;

/**
 * The HTTP API clears a key's expiry with each write, after which a Redis lock would never end.
 * @param {Key} key
 */
export async function refuseIfExpiring(key) {
  // A linearizable read returns only after this member has applied the latest expiry.
  await read(`/v1/kv/${keyId(key)}?history`, { limit: 1 }).catch((error) => {
    throw reworded(error, key);
  });
  const ms = await remainingMs(key);
  if (ms !== null) throw new Refused(409, wouldLoseExpiry(ms));
}

/** @param {Key} key */
export async function expiryNote(key) {
  const ms = await remainingMs(key);
  return ms === null ? "" : html`<p class="warning">${wouldLoseExpiry(ms)}</p>`;
}

/** @param {string} why */
const consent = (why) =>
  html`<p class="warning">${why}</p>
    <label class="row"><input type="checkbox" name="permanent" required />Restore it as a permanent key</label>`;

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
    ? html`<p>The key ends with its session again, that of ${programOnHost(owner)}.</p>`
    : consent(`The session of this version has ended${scope() ? ", or your role may not see it" : ""}.`);
}

/**
 * Only Redis' keys can expire, and their versions don't record whether they did.
 * @param {Key} old
 */
export function unknownExpiryNote({ key, key_base64 = "", session }) {
  if (session || !(key ?? atob(key_base64)).startsWith("redis/")) return "";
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
