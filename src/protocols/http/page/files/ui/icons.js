// Icons, and the ring that shows the cluster.

import { html, svg } from "../lit/lit-html.js";

/** @param {number} x @param {number} y @param {number} r */
const circle = (x, y, r) => `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`;

const PATHS = {
  overview: "M1.5 8.5h3l2-5 3 9 2-4h3",
  locks: "M4.5 7h7Q13 7 13 8.5v4q0 1.5-1.5 1.5h-7Q3 14 3 12.5v-4Q3 7 4.5 7M5.2 7V5a2.8 2.8 0 0 1 5.6 0v2",
  sessions: `${circle(8, 5.2, 2.7)}M3 14c1-5 9-5 10 0`,
  keys: "M2 4q0-1 1-1h3l1.5 2H13q1 0 1 1v6q0 1-1 1H3q-1 0-1-1z",
  runs: `${circle(3.5, 4, 1.6)}${circle(12.5, 12, 1.6)}M5.5 4h5a2 2 0 0 1 0 4h-5a2 2 0 0 0 0 4h5`,
  callers: "M2.5 4h11M2.5 8h7M2.5 12h3",
  cluster: `${circle(8, 3.5, 1.6)}${circle(3.5, 12, 1.6)}${circle(12.5, 12, 1.6)}M7 5l-2.7 5.5M9 5l2.7 5.5M5.5 12h5`,
  key: "M4 2h5l3 3v9H4zM9 2v3h3",
  search: `${circle(7, 7, 4.5)}M10.5 10.5 14 14`,
  more: [3.5, 8, 12.5].map((x) => circle(x, 8, 0.4)).join(""),
  check: "m4 8.5 3 3 5-6.5",
  descending: "m4.5 6.5 3.5 3.5 3.5-3.5",
  ascending: "m4.5 10 3.5-3.5 3.5 3.5",
};

/** @typedef {keyof typeof PATHS} Icon */

/** @param {Icon} name */
export const icon = (name, kind = "") =>
  html`<svg class="icon ${kind}" viewBox="0 0 16 16" aria-hidden="true"><path d=${PATHS[name]} /></svg>`;

const SIGNS = { critical: "M5 1h6l4 4v6l-4 4H5l-4-4V5z", warning: "M8 .5 16 14H0z", notice: circle(8, 8, 7) };

/**
 * Each severity has its own shape, so that colour alone carries no meaning.
 * @param {Problem["severity"]} severity
 */
export const sign = (severity) =>
  html`<svg class="icon sign ${severity}" viewBox="0 0 16 16" role="img" aria-label=${severity}>
    <path d=${SIGNS[severity]} stroke="none" />
    <path d="M8 5v3.5M8 11.2v.1" />
  </svg>`;

/**
 * Draws an arc for each member. The leader's has the accent colour, and a lost member's is dotted.
 * @param {{state: MemberState}[]} members
 */
export function ring(members = []) {
  const share = 360 / members.length;
  const half = Math.max(1, share / 2 - 15);
  /** @param {number} degrees Clockwise from the top. */
  const point = (degrees) =>
    `${24 + 18 * Math.sin((degrees * Math.PI) / 180)} ${24 - 18 * Math.cos((degrees * Math.PI) / 180)}`;
  const arcs = members.map(({ state }, index) => {
    const middle = members.length === 1 ? 180 : index * share;
    const path = `M${point(middle - half)}A18 18 0 ${Number(half > 90)} 1 ${point(middle + half)}`;
    const dashes = state === "down" || state === "stopped" ? "0 7" : "none";
    return svg`<path class=${state} d=${path} stroke-dasharray=${dashes} />`;
  });
  const centre = members.some(({ state }) => state === "leads") ? "leads" : "";
  return html`<svg
    class="ring"
    viewBox="0 0 48 48"
    fill="none"
    stroke-width="5"
    stroke-linecap="round"
    aria-hidden="true"
  >
    ${arcs}
    <path class=${centre} d="M24 24h0" stroke-width="9" />
  </svg>`;
}
