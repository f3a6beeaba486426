// Writes a key only if it is as the user saw it, and finds out what became of the write.

import { Refused, ask, hasStatus, read, withQuery } from "../core/api.js";
import { keyName } from "../core/format.js";
import { keyId, toBytes } from "../core/place.js";

/** After a conflict, the page looks for its own write among this many versions. */
const VERSIONS_MAX = 20;

/** @typedef {string | Uint8Array<ArrayBuffer> | undefined} Value A deletion has none. */

/**
 * Only Redis' clients set an expiry, and a key with a session has none.
 * @param {Partial<Key>} key
 */
export const mayExpire = ({ key, key_base64 = "", session }) =>
  !session && (key ?? atob(key_base64)).startsWith("redis/");

/** @param {Key} version @param {Value} value */
function hasValue(version, value) {
  if (version.deleted || value === undefined) return Boolean(version.deleted) && value === undefined;
  if (typeof value === "string") return version.value === value;
  return String(toBytes(version.value_base64 ?? "")) === String(value);
}

/**
 * If an answer is lost, the browser or the user repeats the write, which then conflicts with its
 * own first attempt. This returns in that case, and throws in all others.
 * @param {Partial<Key>} seen @param {Value} value
 */
async function explainConflict(seen, value) {
  const conflict = seen.deleted ? "This key already exists" : "The key has changed since you opened this";
  const unsure = new Refused(412, `${conflict}. Check whether one of its versions is yours.`);
  /** @type {KeyHistory} */
  const { versions, more } = await read(`/v1/kv/${keyId(seen)}?history`, { limit: VERSIONS_MAX }).catch(() => {
    throw unsure;
  });
  const newer = versions.filter((version) => version.mod_revision > (seen.mod_revision ?? 0));
  const isComplete = newer.length < versions.length || (seen.deleted && !more && newer.at(-1)?.version === 1);
  if (!isComplete) throw unsure;
  // The condition lets a write only create the key, or directly follow the version that was seen.
  const candidates = seen.deleted ? newer.filter(({ version }) => version === 1) : newer.slice(-1);
  if (!candidates.some((version) => hasValue(version, value)))
    throw new Refused(412, `${conflict}. Nothing was written.`);
}

/**
 * The member names only the first missing right: the one to read, for the write's condition.
 * @param {unknown} error @param {Keyed} key
 */
function reworded(error, key) {
  if (!(error instanceof Refused) || error.reason !== "FORBIDDEN") return error;
  return new Refused(403, `You may not write ${keyName(key)}. The page needs the rights to write and to read it.`);
}

/**
 * Writes a value, or deletes the key if there is none. The key keeps its expiry, and is bound to
 * `seen.session`.
 * @param {Partial<Key>} seen The version that the user saw. A new key counts as deleted at the
 *   revision that the page showed.
 * @param {Value} [value]
 */
export async function write(seen, value) {
  const lifetime = { session: seen.session ?? "", keep_expiry: mayExpire(seen) && !seen.deleted ? "true" : "" };
  const path = withQuery(`/v1/kv/${keyId(seen)}`, value === undefined ? {} : lifetime);
  /** @type {Record<string, string>} */
  const condition = seen.deleted ? { "If-None-Match": "*" } : { "If-Match": `"${seen.mod_revision}"` };
  try {
    await ask(value === undefined ? "DELETE" : "PUT", path, value, condition);
  } catch (error) {
    if (!hasStatus(error, 412)) throw reworded(error, seen);
    await explainConflict(seen, value);
  }
}
