// The writes and deletions of many keys, with their authors, for any time that is on record.

import { html } from "../lit/lit-html.js";
import { hasStatus } from "../core/api.js";
import { commandLine, keyName, number, shown, zone } from "../core/format.js";
import { decode, filtered, href, keyId } from "../core/place.js";
import { mayWrite } from "../core/rights.js";
import { change } from "../core/values.js";
import { command } from "../ui/copy.js";
import { fieldsOf } from "../ui/dialog.js";
import { LIMIT, chips, searchField } from "../ui/filters.js";
import { table } from "../ui/table.js";
import { authorInWords, beside, empty, heading, link, moment, path } from "../ui/text.js";
import { omissions, readChanges } from "./key-record.js";

/**
 * A prefix that the user may not read has no result, and leaves the search field in place.
 * @param {Place} place
 */
export function load({ params: { since, until }, encoded: { key, prefix = "", after } }) {
  const keys = (key ? `key=${key}` : `prefix=${prefix}`) + (after ? `&after=${after}` : "");
  return readChanges(keys, { since_wall_ms: since, until_wall_ms: until, limit: LIMIT }).catch((error) => {
    if (!hasStatus(error, 403)) throw error;
  });
}

/** @param {Changes | undefined} record @param {Place} place */
export function view(record, place) {
  const { key } = place.encoded;
  return [
    heading("Changes", {
      crumbs: html`<a href="#/keys">Keys</a>`,
      detail: "Writes and deletions with their authors, also from before the last compaction",
    }),
    key
      ? chips("Key", [{ label: `${shown(decode(key))} ×`, href: filtered({ key: "" }), current: true }])
      : searchField("Start of a key", "such as billing/", "prefix"),
    timeForm(place.params),
    record ? [list(record.changes), footer(record, place), undoHint(place)] : empty("You may not read these keys."),
  ];
}

/**
 * The local time in the form of a `datetime-local` field.
 * @param {string | undefined} wall
 */
function localTime(wall) {
  const time = new Date(Number(wall));
  if (!time.getTime()) return "";
  return new Date(time.getTime() - time.getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
}

/** @param {Params} params */
function timeForm({ since, until }) {
  /** @param {Event} event */
  const submit = (event) => {
    event.preventDefault();
    const { from, to } = fieldsOf(event);
    // The end includes its whole second.
    location.hash = filtered({ since: from ? Date.parse(from) : "", until: to ? Date.parse(to) + 999 : "" });
  };
  /** @param {string} label @param {string} name @param {string | undefined} wall */
  const field = (label, name, wall) =>
    html`<label class="field"
      ><b>${label}</b
      ><input type="datetime-local" name=${name} step="1" min="1971-01-01T00:00" .value=${localTime(wall)}
    /></label>`;
  return html`<form class="times row" aria-label="Time, in ${zone()}" @submit=${submit}>
    ${field("From", "from", since)} ${field("Until", "to", until)} <button>Show</button>
  </form>`;
}

/** @param {Key} key */
function versionHref(key) {
  const encoded = { revision: String(key.mod_revision), until: String(key.modified_wall_ms) };
  return href({ part: "keys", name: keyId(key), encoded });
}

/** @param {Key[]} changes */
const list = (changes) =>
  table({
    label: "Changes",
    rows: changes,
    key: (key) => `${key.mod_revision} ${keyId(key)}`,
    empty: "No such change is on record.",
    columns: [
      { head: "Key", kind: "top", cell: (key) => html`<a href=${versionHref(key)}>${path(keyName(key))}</a>` },
      {
        head: "Change",
        kind: "below",
        cell: (key) =>
          key.deleted
            ? html`<span class="critical">deleted</span>`
            : [key.version === 1 ? "created:" : `version ${number(key.version)}:`, beside(change(key))],
      },
      { head: "Author", kind: "quiet", cell: ({ author }) => (author ? authorInWords(author) : "not on record") },
      { head: "Time", kind: "figure quiet top-end", width: 124, cell: (key) => moment(key.modified_wall_ms, true) },
    ],
  });

/** @param {Changes} record @param {Place} place */
function footer(record, place) {
  const after = /[?&]after=([^&]*)/.exec(record.next ?? "")?.[1];
  return html`<div class="foot row">
    <div class="grow">
      ${omissions(record)}
      <p><small>The record skips the short-lived versions of a busy key.</small></p>
    </div>
    ${place.encoded.after ? link(filtered({}), "Newest") : ""}
    ${after && link(href({ ...place, encoded: { ...place.encoded, after } }), "Older")}
  </div>`;
}

/** @param {Place} place */
function undoHint({ params: { key, prefix, since } }) {
  // A prefix that isn't text can't be typed.
  if (key || !prefix || prefix.includes("\ufffd") || !localTime(since) || !mayWrite(prefix)) return "";
  const time = new Date(Number(since)).toISOString().replace(/\.\d+/, "");
  return html`<p class="more">To set these keys back to the start of this time, after a preview:</p>
    ${command(commandLine("kv restore", [prefix], ["--time", time]))}`;
}
