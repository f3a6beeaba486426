// The controls around a list: search field, tabs, hosts and paging. Their state is in the URL.

import { html } from "../lit/lit-html.js";
import { number, shown } from "../core/format.js";
import { filtered, here } from "../core/place.js";
import { lettersOff } from "../core/settings.js";
import { redraw, reload } from "../core/state.js";
import { icon } from "./icons.js";
import { link } from "./text.js";

/** Rows of one page. */
export const LIMIT = 50;
/** A search starts after this pause in typing. */
export const TYPING_MS = 120;
const HOSTS_MAX = 8;

let timer = 0;

/** @param {string} label @param {string} hint */
export function searchField(label, hint, param = "q") {
  /** @param {{target: HTMLInputElement}} event */
  const input = ({ target }) => {
    history.replaceState(null, "", filtered({ [param]: target.value }));
    redraw();
    clearTimeout(timer);
    timer = setTimeout(reload, TYPING_MS);
  };
  return html`<label class="search row"
    >${icon("search", "quiet")}
    <input
      class="grow"
      type="search"
      aria-label=${label}
      placeholder=${label}
      autocomplete="off"
      autocapitalize="off"
      spellcheck="false"
      .value=${here().params[param] ?? ""}
      @input=${input}
    />
    <small class="wide-only">${hint}</small>${lettersOff.get() ? "" : html`<kbd class="idle">/</kbd>`}<kbd
      class="typing"
      >esc</kbd
    ></label
  >`;
}

/** @typedef {{label: string, href: string, current: boolean, count?: number}} Choice */

/** @param {Choice} choice */
const choice = ({ label, href, current, count }) =>
  html`<a class="clip" href=${href} aria-current=${current}
    >${label} <span class="quiet">${count === undefined ? "" : number(count)}</span></a
  >`;

/** @param {string} label @param {Choice[]} choices */
export const tabs = (label, choices, kind = "") =>
  html`<nav class="tabs ${kind}" aria-label=${label}>${choices.map(choice)}</nav>`;

/** @param {string} label @param {Choice[]} choices */
export const chips = (label, choices) =>
  choices.length
    ? html`<nav class="chips row" aria-label=${label}><span class="quiet">${label}</span>${choices.map(choice)}</nav>`
    : "";

/** @param {string | undefined} prefix */
export const prefixChip = (prefix) =>
  prefix && chips("Prefix", [{ label: `${shown(prefix)} ×`, href: filtered({ prefix: "" }), current: true }]);

/**
 * The busiest hosts. A click keeps only that host, and a second click shows all again.
 * @param {HostCount[]} all
 */
export function hostChips(all, chosen = "") {
  /** @type {{host: string, count?: number}[]} */
  const hosts = all.filter(({ host }, index) => index < HOSTS_MAX || host === chosen);
  if (chosen && !hosts.some(({ host }) => host === chosen)) hosts.push({ host: chosen });
  return chips(
    "Host",
    hosts.map(({ host, count }) => ({
      label: shown(host),
      count,
      current: host === chosen,
      href: filtered({ host: host === chosen ? "" : host }),
    })),
  );
}

/**
 * The bar below a list that has `found` rows in all.
 * @param {number} found @param {Place} place
 */
export function pager(found, { params }) {
  const offset = Number(params.offset) || 0;
  const left = found - offset - LIMIT;
  const keys = [
    html`<kbd>j</kbd> <kbd>k</kbd> move`,
    html`<kbd>Enter</kbd> open`,
    html`<kbd>h</kbd> only this host`,
    html`<kbd>?</kbd> all keys`,
  ];
  return html`<div class="foot row">
    ${lettersOff.get() ? "" : keys.map((key) => html`<span class="wide-only">${key}</span>`)}
    <span class="grow"></span>
    ${offset ? link(filtered({ offset: Math.max(0, offset - LIMIT) }), "Previous") : ""}
    ${left > 0 ? link(filtered({ offset: offset + LIMIT }), `Next ${Math.min(left, LIMIT)}`) : ""}
  </div>`;
}
