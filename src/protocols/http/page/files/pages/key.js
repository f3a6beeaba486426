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
import { omissions } from "./key-record.js";

/**
 * @param {KeyHistory} history @param {Place} place
 * @param {boolean} hasChildren The key is a node with children, which can't be deleted.
 */
export function keyPanel({ versions, more, record }, place, hasChildren) {
  const name = decode(place.name);
  const title = shown(name.split("/").at(-1) || name);
  const { revision } = place.params;
  const at = revision ? versions.findIndex((key) => String(key.mod_revision) === revision) : 0;
  const newest = versions[0];
  const chosen = versions[at];
  if (!newest)
    return html`<section class="key">
      <h2>${title}</h2>
      ${empty("There is no such key.")} ${record && omissions(record)}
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
    ${chosen ? "" : unlisted(revision ?? "", more)}
    ${!chosen || chosen.deleted ? "" : value(chosen, predecessor(versions, at))}
    ${isNode(name) ? html`<p><small>Only ZooKeeper's clients can write this node.</small></p>` : ""}
    <h3>Versions</h3>
    ${versionList(versions, chosen, isWritable ? newest : undefined, place)}
    ${more ? link(`#/changes?key=${place.name}`, "All versions") : ""}
    ${record && !more && !isWhole(versions) ? omissions(record) : ""}
  </section>`;
}

/**
 * The version that the one at `index` replaced. The record may lack it, or its value.
 * @param {Key[]} versions @param {number} index
 */
function predecessor(versions, index) {
  const [key, before] = versions.slice(index, index + 2);
  const isAdjacent = before && key?.version === before.version + 1 && key.create_revision === before.create_revision;
  return isAdjacent && !before.value_lost ? before : undefined;
}

/**
 * Whether the list has every write since the key was last created.
 * @param {Key[]} versions
 */
const isWhole = ([newest, ...older]) =>
  newest && !newest.deleted && (newest.version === 1 || older[newest.version - 2]?.version === 1);

/** @param {string} revision @param {boolean} hasOlder */
function unlisted(revision, hasOlder) {
  const why = hasOlder ? "Only the newest versions are listed." : "No member has it on record.";
  return empty(`The version of revision ${shown(revision)} isn't here. ${why}`);
}

/** @param {Key} key @param {Key} [before] */
function value(key, before) {
  if (key.value_lost) return empty("This version's value was purged, or isn't on record.");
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
        <span class="quiet">${versionSummary(key, predecessor(versions, index))}</span></a
      >${key.author && html`<p><small>${authorInWords(key.author)}</small></p>`}`;
  };
  /** @param {Key} key */
  const written = (key) => [
    replaceable && key !== replaceable && !key.deleted && !key.value_lost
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
