// Writes a key only if it is as the user saw it, and finds out what became of the write.

import { Refused, Unknown, ask, hadNoEffect, hasStatus, read, withQuery } from "../core/api.js";
import { keyName } from "../core/format.js";
import { keyId, toBytes } from "../core/place.js";

/** The page looks for its own write among this many versions. */
const VERSIONS_MAX = 20;

const NO_ANSWER =
  "The outcome is unknown. The change may still have happened, and the page keeps looking for it. It is safe to try again.";

/** @typedef {string | Uint8Array<ArrayBuffer> | undefined} Value A deletion has none. */

/**
 * Only Redis' clients set an expiry, and a key with a session has none.
 * @param {Partial<Key>} key
 */
export const mayExpire = ({ key, key_base64 = "", session }) =>
  !session && (key ?? atob(key_base64)).startsWith("redis/");

/** @param {Partial<Key>} key */
export const nextVersion = (key) => (key.deleted ? 0 : (key.version ?? 0)) + 1;

/** @param {Key} version @param {Value} value */
function hasValue(version, value) {
  if (version.deleted || value === undefined) return Boolean(version.deleted) && value === undefined;
  if (typeof value === "string") return version.value === value;
  return String(toBytes(version.value_base64 ?? "")) === String(value);
}

/** @param {Keyed} key @param {number} limit @returns {Promise<KeyHistory>} */
export const readVersions = (key, limit) => read(`/v1/kv/${keyId(key)}?history`, { limit });

/**
 * Finds the version that a write made. Returns false if the write can no longer succeed, and
 * nothing while the versions don't tell.
 * @param {Partial<Key>} seen @param {Value} value
 */
async function findOwn(seen, value) {
  const { versions, more } = await readVersions(seen, VERSIONS_MAX);
  const newer = versions.filter((version) => version.mod_revision > (seen.mod_revision ?? 0));
  const isComplete = newer.length < versions.length || (seen.deleted && !more && newer.at(-1)?.version === 1);
  if (!isComplete) return;
  // The condition lets a write only create the key, or directly follow the version that was seen.
  const candidates = seen.deleted ? newer.filter(({ version }) => version === 1) : newer.slice(-1);
  const mayStillArrive = seen.deleted ? versions[0]?.deleted : !newer.length;
  return candidates.find((version) => hasValue(version, value)) ?? (mayStillArrive ? undefined : false);
}

/**
 * The member names only the first missing right: the one to read, for the write's condition.
 * @param {unknown} error @param {Keyed} key
 */
function reworded(error, key) {
  if (error instanceof Refused && error.reason === "SESSION_FOREIGN")
    return new Refused(403, "Only the session's own user may bind a key to it. You can restore it as a permanent key.");
  if (!(error instanceof Refused) || error.reason !== "FORBIDDEN") return error;
  return new Refused(403, `You may not write ${keyName(key)}. The page needs the rights to write and to read it.`);
}

/**
 * Only a session's owner may name it, but every writer may keep it.
 * @param {Partial<Key>} seen
 */
function lifetime(seen) {
  if (seen.deleted) return { session: seen.session ?? "" };
  return { keep_session: seen.session ? "true" : "", keep_expiry: mayExpire(seen) ? "true" : "" };
}

/**
 * Writes a value, or deletes the key if there is none. The key keeps its expiry and its session.
 * A deleted key returns with `seen.session`.
 * @param {Partial<Key>} seen The version that the user saw. A new key counts as deleted at the
 *   revision that the page showed.
 * @param {Value} value
 * @param {(written: Partial<Key>) => string} done Takes the new version, and returns the report.
 *   After an unknown outcome, it runs once a read has found that version.
 */
export async function write(seen, value, done) {
  const path = withQuery(`/v1/kv/${keyId(seen)}`, value === undefined ? {} : lifetime(seen));
  /** @type {Record<string, string>} */
  const condition = seen.deleted ? { "If-None-Match": "*" } : { "If-Match": `"${seen.mod_revision}"` };
  const check = () => findOwn(seen, value).then((own) => own && done(own));
  try {
    const { revision } = await ask(value === undefined ? "DELETE" : "PUT", path, value, condition);
    return done({ ...seen, deleted: false, mod_revision: revision, version: nextVersion(seen) });
  } catch (error) {
    if (!hadNoEffect(error)) throw new Unknown(NO_ANSWER, check);
    if (!hasStatus(error, 412)) throw reworded(error, seen);
  }
  // A browser repeats a request whose connection broke, so a write can conflict with itself.
  const result = await check().catch(() => undefined);
  if (result) return result;
  const conflict = seen.deleted ? "This key already exists" : "The key has changed since you opened this";
  if (result === false) throw new Refused(412, `${conflict}. Nothing was written.`);
  throw new Unknown(`${conflict}. Check whether one of its versions is yours.`, check);
}
