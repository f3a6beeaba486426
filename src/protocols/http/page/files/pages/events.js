// The cluster's events, newest first.

import { html } from "../lit/lit-html.js";
import { read } from "../core/api.js";
import { shown, zone } from "../core/format.js";
import { filtered, lockId } from "../core/place.js";
import { LIMIT } from "../ui/filters.js";
import { empty, heading, link, moment } from "../ui/text.js";

/** @param {Place} place */
export const load = ({ params }) => read("/v1/events", { limit: LIMIT, offset: params.offset });

/** @param {{events: ClusterEvent[], more: boolean}} data @param {Place} place */
export function view({ events, more }, { params }) {
  const offset = Number(params.offset) || 0;
  return html`${heading("Events", { crumbs: html`<a href="#/">Overview</a>`, detail: `Times in ${zone()}` })}
    ${eventList(events)}
    <div class="foot row">
      <span class="grow">Lost locks and outages outlast a restart; the other events may not.</span>
      ${offset ? link(filtered({ offset: Math.max(0, offset - LIMIT) }), "Newer") : ""}
      ${more ? link(filtered({ offset: offset + LIMIT }), "Older") : ""}
    </div>`;
}

/** @param {ClusterEvent} event */
function item({ wall_ms, kind, text, by, reason, lock, token }) {
  const sentence = html`<strong>${shown(by ?? "")}</strong>${shown(text.slice(by?.length))}`;
  return html`<li>
    ${moment(wall_ms, true)}
    <div class=${kind === "member_down" || kind === "outage" ? "critical" : ""}>
      ${lock ? html`<a href="#/locks/${lockId(lock)}">${sentence}</a>` : sentence}
      ${token && html`<p class="quiet">Token ${token}${reason && `, “${shown(reason)}”`}</p>`}
    </div>
  </li>`;
}

/** @param {ClusterEvent[]} events */
export const eventList = (events) =>
  events.length
    ? html`<ol class="events">
        ${events.map(item)}
      </ol>`
    : empty("Nothing has happened yet.");
