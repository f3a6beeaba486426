// Creates, edits, restores and deletes keys. Each write fails if the key has changed meanwhile.

import { html } from "../lit/lit-html.js";
import { commandLine, keyName, quoted, shown } from "../core/format.js";
import { withLineEnds } from "../core/lines.js";
import { toBytes } from "../core/place.js";
import { state } from "../core/state.js";
import { expiryNote, revivalNote, sessionChange, unknownExpiryNote } from "./key-lifetime.js";
import { write } from "./key-writes.js";

/** A longer value appears in the command as a file. */
const INLINE_MAX = 200;

/** @param {string} verb @param {Keyed} key @param {string[]} flags */
const keyCommand = (verb, { key, key_base64 = "" }, flags = []) =>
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
 * @param {Key} key @param {string} [value]
 */
function replaceCommand(key, value) {
  const [, database, name] = /^redis\/(\d+)\/(.*)/s.exec(key.key ?? "") ?? [];
  if (name === undefined || value === undefined || key.deleted || key.session) return putCommand(key, value);
  return needsFile(value)
    ? `redis-cli -n ${database} -X VALUE SET ${quoted(name)} VALUE KEEPTTL <FILE`
    : `redis-cli -n ${database} SET ${quoted(name)} ${quoted(value)} KEEPTTL`;
}

const valueField = (value = "") =>
  html`<label class="field"
    ><b>Value</b><textarea name="value" rows="8" autofocus spellcheck="false" .value=${value}></textarea>
  </label>`;

/** @param {string} folder @returns {Action} */
export const create = (folder, revision = state.overview?.cluster.revision) => ({
  title: "New key",
  body: html`<label class="field"
      ><b>Name</b
      ><input
        name="key"
        required
        autofocus
        autocomplete="off"
        autocapitalize="off"
        spellcheck="false"
        .value=${folder} /></label
    >${valueField()}`,
  verb: "Create",
  command: ({ key = folder, value = "" }) => putCommand({ key }, value),
  async send({ key = "", value = "" }) {
    await write({ key, deleted: true, mod_revision: revision }, value);
    return `Created ${shown(key)}`;
  },
});

/** @param {Key} key */
const editor = (key, note = /** @type {unknown} */ ("")) => html`${note}${valueField(key.value)}`;

/** @param {Key} key @returns {Action} */
export const edit = (key) => ({
  title: `Edit ${keyName(key)}`,
  body: editor(key),
  follow: async () => editor(key, await expiryNote(key)),
  verb: `Save as version ${key.version + 1}`,
  command: ({ value = key.value }) => replaceCommand(key, value),
  async send({ value = "" }) {
    await write(key, withLineEnds(value, key.value ?? ""));
    return `Saved version ${key.version + 1} of ${keyName(key)}`;
  },
});

/** @param {Key} old @param {Key} newest @returns {Action} */
export function restore(old, newest) {
  /** @param {unknown} note */
  const body = (note) =>
    html`<p>This writes the old value as a new version, unless the key has changed meanwhile.</p>
      ${newest.deleted ? unknownExpiryNote(old) : sessionChange(old, newest)}${note}`;
  /** @param {Params} fields */
  const target = ({ permanent }) => (newest.deleted ? { ...newest, session: permanent ? null : old.session } : newest);
  return {
    title: `Restore version ${old.version} of ${keyName(old)}?`,
    body: body(""),
    follow: async () => body(await (newest.deleted ? revivalNote(old) : expiryNote(newest))),
    verb: "Restore",
    command: (fields) => replaceCommand(target(fields), old.value),
    async send(fields) {
      await write(target(fields), old.value ?? toBytes(old.value_base64 ?? ""));
      return `Restored version ${old.version} of ${keyName(old)}`;
    },
  };
}

/** @param {Key} key @returns {Action} */
export const remove = (key) => ({
  title: `Delete ${keyName(key)}?`,
  body: html`<p>Watchers see the deletion at once. You can restore the value only until the next compaction.</p>`,
  verb: "Delete",
  command: () => keyCommand("kv delete", key),
  async send() {
    await write(key);
    return `Deleted ${keyName(key)}`;
  },
});
