// Ctrl K: one search over hosts, locks, keys and sessions, also over locks and keys that are gone.

import { html, nothing } from "../lit/lit-html.js";
import { Refused, read } from "../core/api.js";
import { age, counted, keyName, lockName, number, program, programOnHost, shown } from "../core/format.js";
import { keyId, lockId } from "../core/place.js";
import { element } from "../core/state.js";
import { expiry, preview } from "../pages/keys.js";
import { closeDialogs, openDialog } from "../ui/dialog.js";
import { TYPING_MS } from "../ui/filters.js";
import { icon } from "../ui/icons.js";
import { beside, link, marked, path, whereabouts } from "../ui/text.js";

/** @typedef {{group: string, name: string, href: string, text: unknown, aside: string}} Result */
/** @typedef {{results: Result[], message: string, missing?: string}} Found */

/** @type {Record<string, Parameters<typeof icon>[0]>} */
const ICONS = {
  Hosts: "cluster",
  Locks: "locks",
  Keys: "key",
  Sessions: "sessions",
  "Past locks": "locks",
  "Deleted keys": "key",
};
const INVITATION = "Type any part of a lock, a key, a program or a host.";

/** @param {Matches} matches @param {string} q @returns {Result[]} */
const toResults = ({ hosts, locks, keys, sessions, past_locks, deleted_keys }, q) => [
  ...hosts.map(({ host, holds, waits }) => ({
    group: "Hosts",
    name: host,
    href: `#/${holds + waits ? "locks" : "sessions"}?host=${encodeURIComponent(host)}`,
    text: marked(shown(host), q),
    aside: `holds ${counted(holds, "lock")}, waits for ${number(waits)}`,
  })),
  ...locks.map((lock) => ({
    group: "Locks",
    name: lockName(lock),
    href: `#/locks/${lockId(lock)}`,
    text: [path(lockName(lock), q), beside(marked(programOnHost(lock.holder), q))],
    aside: age(lock.holder.granted_wall_ms),
  })),
  ...keys.map((key) => ({
    group: "Keys",
    name: keyName(key),
    href: `#/keys/${keyId(key)}`,
    text: [path(keyName(key), q), expiry(key)],
    aside: preview(key),
  })),
  ...sessions.map((session) => ({
    group: "Sessions",
    name: session.session,
    href: `#/sessions/${session.session}`,
    text: [marked(program(session), q), beside(marked(whereabouts(session), q))],
    aside: counted(session.holds, "lock"),
  })),
  ...past_locks.map((hold) => ({
    group: "Past locks",
    name: lockName(hold),
    href: `#/locks/${lockId(hold)}`,
    text: [path(lockName(hold), q), beside(programOnHost(hold))],
    aside: `${hold.lost ? "lost" : (hold.outcome ?? "released")} ${age(hold.to_wall_ms)} ago`,
  })),
  ...deleted_keys.map((key) => ({
    group: "Deleted keys",
    name: keyName(key),
    href: `#/keys/${keyId(key)}`,
    text: path(keyName(key), q),
    aside: `deleted ${age(key.deleted_wall_ms)} ago`,
  })),
];

/**
 * The member puts an exact name first in its group. This puts that group first.
 * @param {Result[]} results @param {string} q
 */
function exactFirst(results, q) {
  const exact = results.filter(({ name }) => name.toLowerCase() === q.trim().toLowerCase());
  /** @param {Result} result */
  const rank = ({ group }) => Number(!exact.some((other) => other.group === group));
  return results.toSorted((one, other) => rank(one) - rank(other));
}

/** @param {string} q @returns {Promise<Found>} */
async function search(q) {
  if (!q.trim()) return { results: [], message: INVITATION };
  try {
    const results = exactFirst(toResults(await read("/v1/search", { q }), q), q);
    return {
      results,
      message: results.length ? counted(results.length, "result") : "Nothing matches.",
      missing: results.length ? "" : q.trim(),
    };
  } catch (error) {
    return { results: [], message: error instanceof Refused ? error.message : "The member doesn't answer." };
  }
}

/** @param {Result[]} results @param {number} chosen */
const groups = (results, chosen) =>
  [...new Set(results.map(({ group }) => group))].map((name) => {
    /** @param {Result} result @param {number} index */
    const option = ({ group, href, text, aside }, index) =>
      group === name
        ? html`<a
            class="row"
            role="option"
            id="result-${index}"
            tabindex="-1"
            aria-selected=${index === chosen}
            href=${href}
            @click=${closeDialogs}
            >${icon(ICONS[group] ?? "search", "quiet")}<span class="grow clip">${text}</span>
            <small class="clip">${aside}</small></a
          >`
        : "";
    return html`<div role="group" aria-label=${name}>
      <p aria-hidden="true">${name}</p>
      ${results.map(option)}
    </div>`;
  });

/**
 * The finder asks only this member, and knows deleted keys only until a compaction.
 * @param {string} [q]
 */
const further = (q) =>
  q &&
  html` Look in ${link(`#/history?q=${encodeURIComponent(q)}`, "the history of locks")}, or in
  ${link(`#/changes?prefix=${encodeURIComponent(q)}`, "the changes of keys that begin so")}.`;

export function openFinder() {
  /** @type {Found} */
  let found = { results: [], message: INVITATION };
  let chosen = 0;
  let searching = Promise.resolve();
  /** @param {HTMLInputElement} field */
  const update = async (field) => {
    const q = field.value;
    await new Promise((resolve) => setTimeout(resolve, TYPING_MS));
    if (field.value !== q) return;
    const answer = await search(q);
    if (field.value !== q) return;
    [found, chosen] = [answer, 0];
    dialog.draw();
  };
  /** @param {{target: HTMLInputElement}} event */
  const input = ({ target }) => (searching = update(target));
  /** @param {KeyboardEvent} event */
  const press = (event) => {
    if (event.isComposing) return;
    // A fast Enter must open a result of the whole text.
    if (event.key === "Enter") void searching.then(() => element(`#result-${chosen}`)?.click());
    const step = { ArrowDown: 1, ArrowUp: -1, Enter: 0 }[event.key];
    if (step === undefined) return;
    event.preventDefault();
    chosen = (chosen + step + found.results.length) % found.results.length || 0;
    dialog.draw();
    element(`#result-${chosen}`)?.scrollIntoView({ block: "nearest" });
  };
  const view = (any = found.results.length > 0) =>
    html`<div class="search row">
        ${icon("search")}
        <input
          class="grow"
          role="combobox"
          aria-label="Search everything"
          aria-controls="results"
          aria-expanded=${any}
          aria-activedescendant=${any ? `result-${chosen}` : nothing}
          autocomplete="off"
          autocapitalize="off"
          spellcheck="false"
          @input=${input}
          @keydown=${press}
        /><kbd>esc</kbd>
      </div>
      <div id="results" role="listbox" aria-label="Results" ?hidden=${!any}>${groups(found.results, chosen)}</div>
      <p class=${any ? "unseen" : "empty"} role="status">${found.message}${further(found.missing)}</p>`;
  const dialog = openDialog("Search", view, "find");
}
