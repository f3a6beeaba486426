// The frame around every page: navigation, the user, and the tab's title and icon.

import { html } from "../lit/lit-html.js";
import { clock, number, shown, zone } from "../core/format.js";
import { decode, here } from "../core/place.js";
import { isAdmin, scope } from "../core/rights.js";
import { element, now, state } from "../core/state.js";
import { icon, ring } from "../ui/icons.js";
import { pulse } from "../ui/text.js";
import { banners } from "./banners.js";
import { openFinder } from "./find.js";
import { openMenu, userName } from "./menu.js";

const PARTS = /** @type {const} */ ([
  ["overview", "Overview"],
  ["locks", "Locks"],
  ["sessions", "Sessions"],
  ["keys", "Keys"],
  ["runs", "Runs"],
  ["callers", "Callers"],
  ["cluster", "Cluster"],
]);

const clusterName = () => state.overview?.cluster_name;
/** The pages that have no entry of their own in the navigation. */
const PARENTS = new Map([
  ["history", "locks"],
  ["changes", "keys"],
]);
const currentPart = () => PARTS.find(([part]) => part === (PARENTS.get(here().part) ?? here().part)) ?? PARTS[0];

/** @param {unknown} badge */
function navigation(badge) {
  /** @type {Record<string, number>} */
  const counts = state.overview?.counts ?? {};
  return PARTS.filter(([part]) => part !== "callers" || isAdmin()).map(([part, label]) => {
    const isCurrent = part === currentPart()[0];
    const count = counts[part];
    return html`<a class="row" href="#/${part === "overview" ? "" : part}" aria-current=${isCurrent && "page"}
      >${icon(part)}<span class="grow">${label}</span>
      <small>${count ? number(count) : isCurrent ? badge : ""}</small></a
    >`;
  });
}

function connection() {
  const node = state.overview?.cluster.answered_by;
  if (!node) return "";
  return state.lost
    ? html`<p class="warning">${pulse} Node ${node} is lost, ${clock(now(), true)}</p>`
    : html`<p class="quiet">${pulse} Live from node ${node}</p>`;
}

/** @param {unknown} content @param {unknown} badge @param {string} refusal */
export const frame = (content, badge, refusal) =>
  html`<header class="side">
      <button class="skip" @click=${() => element("main")?.focus()}>Skip to the content</button>
      <a class="brand row" href="#/"
        ><span class="row ${state.lost ? "stale" : ""}">${ring(state.overview?.nodes)}</span
        ><span class="clip">Ringfence <small>${clusterName()}</small></span></a
      >
      <button class="finder" aria-label="Search Ctrl K" @click=${openFinder}>
        ${icon("search")}<span class="grow">Search</span> <kbd>Ctrl K</kbd>
      </button>
      <nav aria-label="Pages">${navigation(badge)}</nav>
      <div class="user row">
        <div class="grow clip"><b>${userName()}</b>${connection()}</div>
        <button class="bare" aria-label="Menu" aria-haspopup="dialog" @click=${openMenu}>${icon("more")}</button>
      </div>
    </header>
    <main tabindex="-1">
      ${banners(refusal)} ${scope() && html`<p class="scope"><small>${scope()}</small></p>`}
      <div class=${state.lost ? "stale" : ""}>${content}</div>
      <p class="more"><small>Times are local, ${zone()}.</small></p>
    </main>`;

export function updateTab() {
  const title = [shown(decode(here().name)), currentPart()[1], clusterName(), "Ringfence"].filter(Boolean).join(" – ");
  if (document.title !== title) document.title = title;
  const cluster = state.overview?.cluster;
  const isTroubled = cluster?.members.some((member) => !member.reachable || member.alarms?.length);
  const health = cluster?.leader === null ? "-stopped" : isTroubled ? "-down" : "";
  const file = `/page/icon${health}.svg`;
  // A lost member can't serve another icon.
  if (!state.lost) element(`link[rel="icon"]:not([href="${file}"])`)?.setAttribute("href", file);
}
