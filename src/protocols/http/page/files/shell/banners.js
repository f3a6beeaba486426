// Messages above a page: a lost member, no leader, a refusal, and the result of an action.

import { html } from "../lit/lit-html.js";
import { clock, duration, shown } from "../core/format.js";
import { here } from "../core/place.js";
import { obstacle } from "../core/rights.js";
import { redraw, state, userId } from "../core/state.js";
import { isApart } from "../core/verdict.js";
import { icon, sign } from "../ui/icons.js";

const PULSE_TIMEOUT_MS = 4000;

/**
 * The leader that each answering member reports.
 * @type {Map<number, number | null>}
 */
const pulses = new Map();

const others = () =>
  state.overview?.nodes.filter(({ id, page }) => page && id !== state.overview?.cluster.answered_by) ?? [];

/** Asks the other members whether they work. The page never switches to one by itself. */
export async function askOthers() {
  await Promise.all(
    others().map(async ({ id, page }) => {
      try {
        const response = await fetch(`${page}v1/pulse`, {
          // Without credentials, Firefox doesn't send its client certificate.
          credentials: "include",
          signal: AbortSignal.timeout(PULSE_TIMEOUT_MS),
        });
        pulses.set(id, (await response.json()).leader);
      } catch {
        pulses.delete(id);
      }
    }),
  );
  redraw();
}

/** @param {unknown} title @param {unknown} detail @param {unknown} [links] */
const warning = (title, detail, links) =>
  html`<div class="banner row">
    ${sign("warning")}
    <div class="grow">
      <strong>${title}</strong>
      <p><small>${detail}</small></p>
    </div>
    ${links}
  </div>`;

/**
 * Screen readers repeat an alert whenever it changes, so running times stay outside it.
 * @param {string} text
 */
const alert = (text) => html`<span role="alert">${text}</span>`;

function lostMember() {
  if (!state.overview) return warning(alert("This member doesn't answer"), "The page keeps trying.");
  const members = others().sort((a, b) => Number(pulses.has(b.id)) - Number(pulses.has(a.id)));
  const witness = members.find(({ id }) => pulses.has(id))?.id;
  const leader = witness && pulses.get(witness);
  const news = witness
    ? `Node ${witness} says that ${leader === witness ? "it" : leader ? `node ${leader}` : "nobody"} leads.`
    : "";
  return warning(
    [
      alert(`Node ${state.overview.cluster.answered_by} stopped answering`),
      ` ${duration(Date.now() - state.answeredAt)} ago`,
    ],
    `You see its last answer, and can change nothing from here. ${news}`,
    members.map(
      ({ id, page }) =>
        html`<a class="button" href="${page}${location.hash}">${id === witness ? "Go on with node" : "Node"} ${id}</a>`,
    ),
  );
}

function noLeader() {
  // The headings of these pages already say it.
  if (!state.overview || !obstacle() || isApart(state.overview) || ["", "cluster"].includes(here().part)) return "";
  return warning(
    alert(obstacle()),
    `You see this member's state of ${clock(state.overview.led_wall_ms, true)}. Buttons work again once a member leads.`,
    html`<a class="button" href="#/cluster">Open cluster</a>`,
  );
}

function notice() {
  if (!state.notice || state.notice.owner !== userId()) return "";
  return html`<p id="notice" class="banner success row" role="status" tabindex="-1">
    ${icon("check", "accent")}<b class="grow">${state.notice.text}</b> <small>${clock(state.notice.wall)}</small>
  </p>`;
}

/** @param {string} refusal */
export const banners = (refusal) => [
  state.lost ? lostMember() : noLeader(),
  refusal && warning(alert("This page can't be loaded"), shown(refusal)),
  notice(),
];
