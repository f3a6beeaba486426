// The command lines that do the same as the dialogs for keys.

import { commandLine, quoted } from "../core/format.js";

/** A longer value appears in the command as a file. */
const INLINE_MAX = 200;

/** @param {string} verb @param {Keyed} key @param {string[]} flags */
export const keyCommand = (verb, { key, key_base64 = "" }, flags = []) =>
  commandLine(verb, [key ?? key_base64], key === undefined ? ["--base64", ...flags] : flags);

/** @param {string} value */
const needsFile = (value) => value.length > INLINE_MAX || value.includes("\n");

/** @param {Partial<Key>} key @param {string} [value] */
function putCommand(key, value) {
  const flags = !key.session ? [] : key.deleted ? ["--session", key.session] : ["--keep-session"];
  if (key.key === undefined || value === undefined || needsFile(value))
    return keyCommand("kv put", key, [...flags, "--file", "FILE"]);
  return commandLine("kv put", [key.key, value], flags);
}

/**
 * `kv put` would clear the expiry of a Redis key, so its strings get Redis' own command.
 * @param {Partial<Key>} key @param {string} [value]
 */
export function replaceCommand(key, value) {
  const [, database, name] = /^redis\/(\d+)\/(.*)/s.exec(key.key ?? "") ?? [];
  if (name === undefined || value === undefined || key.deleted || key.session) return putCommand(key, value);
  return needsFile(value)
    ? `redis-cli -n ${database} -X VALUE SET ${quoted(name)} VALUE KEEPTTL <FILE`
    : `redis-cli -n ${database} SET ${quoted(name)} ${quoted(value)} KEEPTTL`;
}
