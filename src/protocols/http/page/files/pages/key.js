// One key: its value with the changed lines marked, and its versions with their authors.

import { html } from "../lit/lit-html.js";
import { number, shown } from "../core/format.js";
import { decode, href } from "../core/place.js";
import { isNode, mayDelete, mayWrite } from "../core/rights.js";
import { actionButton } from "../ui/action.js";
import { copyButton } from "../ui/copy.js";
import { table } from "../ui/table.js";
import { ago, authorInWords, beside, empty, link } from "../ui/text.js";
import { versionSummary, versionValue } from "../ui/value.js";
import { remove, restore } from "./key-actions.js";
import { edit } from "./key-editor.js";

/**
 * @param {KeyHistory} history @param {Place} place
 * @param {boolean} hasChildren The key is a node with children, which can't be deleted.
 */
export function keyPanel({ versions, more }, place, hasChildren) {
  const name = decode(place.name);
  const title = shown(name.split("/").at(-1) || name);
  const { revision } = place.params;
  const at = revision ? versions.findIndex((key) => String(key.mod_revision) === revision) : 0;
  const newest = versions[0];
  const chosen = versions[at];
  if (!newest)
    return html`<section class="key">
      <h2>${title}</h2>
      ${empty("There is no such key.")}
    </section>`;
  const isClaim = versions.some((key) => key.claim);
  const isWritable = mayWrite(name) && !isClaim;
  const tools = [
    isWritable && newest.value !== undefined ? actionButton("Edit", () => edit(newest)) : "",
    mayDelete(name) && !isClaim && !hasChildren ? actionButton("Delete…", () => remove(newest)) : "",
  ];
  return html`<section class="key">
    <div class="row">
      <h2 class="grow">
        ${title}${chosen && beside(chosen.deleted ? "deleted" : `version ${number(chosen.version)}`)}
      </h2>
      ${!at && !newest.deleted ? tools : ""}
    </div>
    ${chosen ? "" : unlisted(revision ?? "", more)} ${!chosen || chosen.deleted ? "" : value(chosen, versions[at + 1])}
    ${isNode(name) ? html`<p><small>Only ZooKeeper's clients can write this node.</small></p>` : ""}
    <h3>Versions</h3>
    ${versionList(versions, chosen, isWritable ? newest : undefined, place)}
    ${more ? html`<small>Older versions: <code>ringfence kv history</code></small>` : ""}
  </section>`;
}

/** @param {string} revision @param {boolean} hasOlder */
function unlisted(revision, hasOlder) {
  const why = hasOlder ? "Only the newest versions are listed." : "A compaction may have removed it.";
  return empty(`The version of revision ${shown(revision)} isn't here. ${why}`);
}

/** @param {Key} key @param {Key} [before] */
function value(key, before) {
  const text = key.value ?? key.value_base64 ?? "";
  return html`${versionValue(key, before)}
    <div class="row">
      <small class="grow">Revision ${number(key.mod_revision)}</small
      >${key.session && link(`#/sessions/${key.session}`, "Its session")}${copyButton("Copy value", text, "link")}
    </div>`;
}

/**
 * @param {Key[]} versions @param {Key | undefined} chosen
 * @param {Key | undefined} replaceable The newest version, if the user may write the key.
 * @param {Place} place
 */
function versionList(versions, chosen, replaceable, place) {
  /** @param {Key} key */
  const summary = (key) => {
    const index = versions.indexOf(key);
    const encoded = { ...place.encoded, revision: index ? String(key.mod_revision) : "" };
    return html`<a href=${href({ ...place, encoded })}
        ><span class="dot ${index ? "open" : "now"}"></span> <strong>${key.deleted ? "" : number(key.version)}</strong>
        <span class="quiet">${versionSummary(key, versions[index + 1])}</span></a
      >${key.author && html`<p><small>${authorInWords(key.author)}</small></p>`}`;
  };
  /** @param {Key} key */
  const written = (key) => [
    replaceable && key !== replaceable && !key.deleted
      ? actionButton("Restore…", () => restore(key, replaceable), "link restore")
      : "",
    html`<span>${ago(key.modified_wall_ms)}</span>`,
  ];
  return table({
    label: "Versions",
    kind: "headless",
    rows: versions,
    key: (key) => key.mod_revision,
    selected: chosen === versions[0] ? undefined : chosen?.mod_revision,
    columns: [
      { head: "Version", kind: "wrap", cell: summary },
      { head: "Written", kind: "figure quiet", width: 116, cell: written },
    ],
  });
}
