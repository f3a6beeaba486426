// The nodes or keys by which ZooKeeper's and Redis' clients hold a lock.

import { html } from "../lit/lit-html.js";
import { counted, duration, keyName, shown } from "../core/format.js";
import { keyId } from "../core/place.js";
import { isAdmin } from "../core/rights.js";
import { actionButton } from "../ui/action.js";
import { table } from "../ui/table.js";
import { holderLink, path, section, since } from "../ui/text.js";
import { closeSession } from "./session.js";

const LOSS = "It loses all its ephemeral nodes now, and the locks that they stand for.";

/** @param {HeldKey} key */
const closeButton = ({ client }) =>
  client && isAdmin() ? actionButton("Close session…", () => closeSession(client, LOSS), "small risky") : "";

/** @param {LockStory} lock @param {unknown} more */
export function lockKeys({ keys, key_count }, more) {
  const areNodes = keys.some((key) => key.client);
  const label = areNodes ? "Ephemeral nodes" : "Redis keys";
  const hint = areNodes ? ", oldest first. In most recipes, a lock's oldest node holds it" : "";
  /** @type {Column<HeldKey>[]} */
  const columns = [
    {
      head: "Key",
      kind: "top",
      cell: (key) => html`<a href="#/keys/${keyId(key)}" title=${keyName(key)}>${path(keyName(key))}</a>`,
    },
    { head: "Value", kind: "quiet wide-only clip", width: areNodes ? "12%" : "36%", cell: (key) => shown(key.note) },
    { head: "Age", kind: "figure top-end", width: 80, cell: (key) => since(key.since_wall_ms) },
    {
      head: "Expires in",
      kind: areNodes ? "figure wide-only" : "figure below-end",
      width: 100,
      cell: (key) => (key.remaining_ms ? duration(key.remaining_ms) : "never"),
    },
  ];
  if (areNodes) {
    columns.push(
      { head: "Owner", kind: "below", width: "22%", cell: (key) => key.client && holderLink(key.client) },
      { head: "", kind: "figure below-end", width: 140, cell: closeButton },
    );
  }
  const list = table({ label, rows: keys, key: keyId, columns });
  return section(label, counted(key_count, areNodes ? "node" : "key") + hint, [list, more]);
}
