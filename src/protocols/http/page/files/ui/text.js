// Names, holders, times and headings as markup.

import { html } from "../lit/lit-html.js";
import { age, clock, duration, program, shown } from "../core/format.js";
import { resumedAt, standing } from "../core/leases.js";

/**
 * Marks the first match of a search, as far as it lies in the slice `from`..`to`.
 * @param {string} text
 */
export function marked(text, query = "", from = 0, to = text.length) {
  const wanted = query.trim().toLowerCase();
  const at = text.toLowerCase().indexOf(wanted);
  const [start, end] = [Math.max(at, from), Math.min(at + wanted.length, to)];
  if (at < 0 || start >= end) return text.slice(from, to);
  return [text.slice(from, start), html`<mark>${text.slice(start, end)}</mark>`, text.slice(end, to)];
}

/**
 * A path in grey, with its last part in the text's colour.
 * @param {string} name
 */
export function path(name, query = "") {
  const last = name.slice(0, -1).lastIndexOf("/") + 1;
  return html`<span class="quiet">${marked(name, query, 0, last)}</span><b>${marked(name, query, last)}</b>`;
}

/** @param {unknown} text */
export const beside = (text) => html` <small class="beside">${text}</small>`;

/**
 * The program, then its host in grey.
 * @param {Who} who
 */
export const holder = (who, query = "") => [marked(program(who), query), beside(marked(shown(who.host ?? ""), query))];

/** @param {Who} who */
export const holderProcess = (who) => [holder(who), who.process && beside(`process ${who.process}`)];

/** @param {Who} who */
export const holderLink = (who) =>
  html`<a href="#/sessions/${who.session}" title=${shown(who.owner)}>${holderProcess(who)}</a>`;

/** @param {Who} who */
export const whereabouts = ({ host, process }) =>
  [host && `on ${shown(host)}`, process && `process ${process}`].filter(Boolean).join(", ");

/** @param {Author} author */
export function authorInWords({ cause, user, address, machine_token }) {
  const who = user ? shown(user) : machine_token ? "the machine token" : "an anonymous client";
  return {
    client: `by ${who}${address ? ` from ${address}` : ""}`,
    session_expiry: "its session expired",
    key_expiry: "the key expired",
    cleanup: "by the cluster's cleanup",
  }[cause];
}

/** @param {number | null} wall @param {string} text */
const time = (wall, text) => (wall ? html`<time title=${new Date(wall).toISOString()}>${text}</time>` : "");
/** @param {number | null} wall */
export const since = (wall) => time(wall, age(wall));
/** @param {number | null} wall */
export const ago = (wall) => time(wall, `${age(wall)} ago`);
/** @param {number} wall */
export const moment = (wall, withSeconds = false) => time(wall, clock(wall, withSeconds));

export const pulse = html`<span class="pulse"></span>`;

/** @param {Lease} lease @param {number} aliveAt See `standing`. */
export function renewal(lease, aliveAt) {
  const elapsed = duration(lease.renewed_ms_ago);
  return {
    renewed: html`<span>Renewed ${elapsed} ago</span>`,
    late: html`<span class="warning">Silent for ${elapsed}</span>`,
    unknown: html`<span class="quiet">Not known</span>`,
    unconfirmed: html`<span class="quiet" title="Since the cluster resumed at ${clock(resumedAt(), true)}"
      >No renewal seen yet</span
    >`,
  }[standing(lease, aliveAt)];
}

/** @param {string} name @param {unknown} value @param {unknown} detail */
export const fact = (name, value, detail) =>
  html`<div>
    <dt>${name}</dt>
    <dd>${value}</dd>
    <dd><small>${detail}</small></dd>
  </div>`;

/**
 * The top of a page.
 * @param {unknown} title
 * @param {Partial<Record<"logo" | "crumbs" | "count" | "detail" | "tools", unknown>>} parts
 */
export const heading = (title, { logo, crumbs, count, detail, tools } = {}) =>
  html`<header class="head">
    ${logo}
    <div class="grow">
      ${crumbs && html`<nav class="crumbs" aria-label="Path">${crumbs}</nav>`}
      <h1>${title} <small>${count}</small></h1>
      <p class="quiet">${detail}</p>
    </div>
    ${tools}
  </header>`;

/** @param {string} title @param {unknown} aside @param {unknown} body */
export const section = (title, aside, body) =>
  html`<section>
    <div class="title row">
      <h2>${title}</h2>
      <small>${aside}</small>
    </div>
    ${body}
  </section>`;

/** @param {unknown} text */
export const empty = (text) => html`<p class="empty">${text}</p>`;

/** @param {string} href @param {unknown} text */
export const link = (href, text) => html`<a class="link" href=${href}>${text}</a>`;

/** @param {string} text */
export const failure = (text) => text && html`<p class="critical" role="alert">${shown(text)}</p>`;
