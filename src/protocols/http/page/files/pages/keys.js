// Keys as folders with previews, and the chosen key beside them.

import { html } from "../lit/lit-html.js";
import { read } from "../core/api.js";
import { counted, duration, keyName, number, shown, size } from "../core/format.js";
import { decode, encode, filtered, href, keyId } from "../core/place.js";
import { isNode, seesAllKeys, spans } from "../core/rights.js";
import { now, reload, state } from "../core/state.js";
import { actionButton } from "../ui/action.js";
import { LIMIT, searchField } from "../ui/filters.js";
import { icon } from "../ui/icons.js";
import { table } from "../ui/table.js";
import { ago, beside, heading, link, pulse } from "../ui/text.js";
import { create } from "./key-editor.js";
import { loadVersions } from "./key-record.js";
import { keyPanel } from "./key.js";

/** @typedef {[KeyList, KeyHistory | undefined, KeyList | undefined]} Data */

/** A change keeps its mark for this long. */
const MARK_MS = 10_000;

/** The user can pause a busy folder to read it. */
let isWatching = true;
/** @type {{visit: number, data: Data} | undefined} */
let onScreen;

/**
 * Returns a percent-encoded name up to its last slash.
 * @param {string} name
 */
const folderOf = (name) => /^.*(%2F|\/)/i.exec(name)?.[0] ?? "";

/** @param {Place} place */
const prefixOf = ({ name, encoded }) => (encoded.prefix ?? folderOf(name)) + (encoded.q ?? "");

/** @param {Place} place @returns {Promise<Data>} */
export function load(place) {
  const { name, params, encoded } = place;
  const after = encoded.after ? `&after=${encoded.after}` : "";
  const prefix = prefixOf(place) && `&prefix=${prefixOf(place)}`;
  return Promise.all([
    read(`/v1/browse/keys?limit=${LIMIT}${prefix}${after}`, { claims: params.claims }),
    name ? loadVersions(place) : undefined,
    isNode(decode(name)) ? read(`/v1/browse/keys?limit=1&prefix=${name}%2F`) : undefined,
  ]);
}

/** @param {Data} data @param {Place} place */
export function view(data, place) {
  if (isWatching || onScreen?.visit !== state.visit) onScreen = { visit: state.visit, data };
  const [list, history, children] = onScreen.data;
  const { claims, after } = place.params;
  const next = /[?&]after=([^&]*)/.exec(list.next ?? "")?.[1];
  return html`${head(list, place)}
    <div class="browser">
      <div class="grow">
        ${searchField("Search this folder", "by the start of a name")} ${entries(list, place)}
        <p class="more row">
          <small class="grow"
            >${claims ? "Claims of locks are included." : "Claims of locks are with the locks."}
            ${link(filtered({ claims: claims ? "" : "true" }), claims ? "Hide them" : "Show them here")}</small
          >
          ${/^zk(%2F|\/)/i.test(prefixOf(place)) ? link(`#/locks/${folderOf(prefixOf(place))}`, "Owners and history") : ""}
          ${after && link(filtered({}), "First page")}
          ${next && link(href({ ...place, encoded: { ...place.encoded, after: next } }), "Next")}
        </p>
      </div>
      ${history && keyPanel(history, place, Boolean(children?.keys.length || children?.folders.length))}
    </div>`;
}

/** @param {string} prefix @param {Place} place */
const folderHref = (prefix, { encoded: { claims } }) => href({ part: "keys", name: "", encoded: { prefix, claims } });

/** @param {KeyList} list @param {Place} place */
function head({ folders, keys, next }, place) {
  const folder = place.encoded.prefix ?? folderOf(place.name);
  const parts = folder.match(/.*?(%2F|\/)|.+/gi) ?? [];
  const names = ["Keys", ...parts.map((part) => shown(decode(part)).replace(/(.)\/$/, "$1"))];
  const crumbs = parts.map(
    (_, depth) => html`<a href=${folderHref(parts.slice(0, depth).join(""), place)}>${names[depth]}</a>`,
  );
  const toggle = () => {
    isWatching = !isWatching;
    reload();
  };
  return heading(names.at(-1), {
    crumbs: folder && crumbs,
    detail: link(href({ part: "changes", name: "", encoded: { prefix: folder } }), "Changes and their authors"),
    count: `${counted(folders.length, "folder")}, ${counted(keys.length, "key")}${next || place.params.after ? " on this page" : ""}`,
    tools: [
      html`<button @click=${toggle}>${isWatching ? [pulse, "Watching"] : "Paused"}</button>`,
      spans("write").length && !isNode(decode(folder))
        ? actionButton("New key", () => create(decode(folder)), "primary")
        : "",
    ],
  });
}

/** @param {KeyRow} key */
export const preview = (key) =>
  key.preview === null ? `binary, ${size(key.bytes)}` : shown(key.preview.replace(/\s+/g, " "));

/** @param {KeyRow} key */
export const expiry = ({ remaining_ms }) =>
  remaining_ms === null ? "" : beside(`expires in ${duration(remaining_ms)}`);

/** @param {KeyList} list @param {Place} place */
function entries({ folders, keys }, place) {
  const start = decode(folderOf(prefixOf(place))).length;
  // A search with a slash lists another folder, which the key's own name then selects.
  const encoded = place.params.q?.includes("/")
    ? { claims: place.encoded.claims }
    : { ...place.encoded, revision: "", until: "" };
  const rows = [
    ...folders.map((folder) => {
      const id = encode(folder.prefix, folder.prefix_base64);
      return {
        id: `folder ${id}`,
        href: folderHref(id, place),
        changed: folder.modified_wall_ms,
        name: html`${icon("keys", "accent")} <b>${shown(folder.prefix?.slice(start, -1), folder.prefix_base64)}</b
          ><span class="quiet">/</span>`,
        value: html`<span class="quiet"
          >${folder.more ? `${number(folder.keys)}+ keys` : counted(folder.keys, "key")}</span
        >`,
      };
    }),
    ...keys.map((key) => ({
      id: keyId(key),
      href: href({ part: "keys", name: keyId(key), encoded }),
      changed: key.modified_wall_ms,
      name: html`${icon("key", "quiet")}
        <b>${shown(key.key?.slice(start), key.key_base64) || keyName(key)}</b
        >${key.claim ? beside("claim") : expiry(key)}`,
      value:
        key.preview === null ? html`<span class="quiet">${preview(key)}</span>` : html`<code>${preview(key)}</code>`,
    })),
  ];
  return table({
    label: "Keys",
    rows,
    key: (row) => row.id,
    selected: place.name,
    empty: place.params.q
      ? "No name here begins like that. Ctrl K finds any part of a name."
      : `There is no key here${seesAllKeys() ? "" : " that you may see"}.`,
    columns: [
      { head: "Name", kind: "top", width: "34%", cell: (row) => html`<a href=${row.href}>${row.name}</a>` },
      { head: "Value", kind: "below clip", cell: (row) => row.value },
      {
        head: "Changed",
        kind: "figure quiet top-end",
        width: 124,
        cell: ({ changed }) =>
          isWatching && changed && now() - changed < MARK_MS
            ? html`<b class="accent">${pulse} ${ago(changed)}</b>`
            : ago(changed),
      },
    ],
  });
}
