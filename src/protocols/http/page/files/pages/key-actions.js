// Restores and deletes keys. Each write fails if the key has changed meanwhile.

import { html } from "../lit/lit-html.js";
import { keyName } from "../core/format.js";
import { toBytes } from "../core/place.js";
import { isNode } from "../core/rights.js";
import { keyCommand, replaceCommand } from "./key-commands.js";
import { expiryNote, revivalNote, sessionChange, unknownExpiryNote } from "./key-lifetime.js";
import { write } from "./key-writes.js";

const KEY_RETURNS = "You can restore the value while the members have it on record.";
const NODE_RETURNS = "Only a ZooKeeper client can create the node again.";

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
    send: (fields) =>
      write(
        target(fields),
        old.value ?? toBytes(old.value_base64 ?? ""),
        () => `Restored version ${old.version} of ${keyName(old)}`,
      ),
  };
}

/** @param {Key} key @returns {Action} */
export const remove = (key) => ({
  title: `Delete ${keyName(key)}?`,
  body: html`<p>Watchers see the deletion at once. ${isNode(key.key ?? "") ? NODE_RETURNS : KEY_RETURNS}</p>`,
  verb: "Delete",
  command: () => keyCommand("kv delete", key),
  send: () => write(key, undefined, () => `Deleted ${keyName(key)}`),
});
