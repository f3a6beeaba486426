// Draws the members, and the links between them with their round trips and faults.

import { html, svg } from "../lit/lit-html.js";
import { precise } from "../core/format.js";
import { section } from "../ui/text.js";

/** @typedef {{ member: Member, x: number, y: number }} Placed */

const MIDDLE_Y = 194;

/** @param {Member} one @param {Member} other */
function describe(one, other) {
  const ways = [one.links?.find(({ to }) => to === other.id), other.links?.find(({ to }) => to === one.id)];
  const trips = ways.flatMap((way) => (way ? [way.round_trip_us / 1000] : []));
  // The silent member's own caption explains these links.
  if (!one.reachable || !other.reachable) return { kind: "silent", label: "No answer" };
  if (one.unreached?.includes(other.id) || other.unreached?.includes(one.id)) {
    return { kind: "critical", label: "No answer" };
  }
  if (ways.some((way) => way?.drops_large)) return { kind: "warning", label: "Drops large messages" };
  return { kind: "", label: trips.length ? precise(Math.max(...trips)) : "–" };
}

/** @param {Placed} placed @param {number | null} leader */
function node({ member, x, y }, leader) {
  const why = member.reachable ? member.not_ready : "no answer";
  const fault = member.reachable ? "Not ready" : "No answer";
  const caption = why ? fault : member.id === leader ? "Leader" : "";
  return svg`<g class=${why ? "critical" : member.id === leader ? "leader" : ""}>
    <title>Node ${member.id}: ${why ?? "ready"}</title>
    <circle cx=${x} cy=${y} r="18" /><text x=${x} y=${y}>${member.id}</text>
    <text x=${x} y=${y + (y < MIDDLE_Y ? -32 : 32)}>${caption}</text>
  </g>`;
}

/** A long label gets two lines, so that it covers no other. @param {string} label @param {number} x */
function wrapped(label, x) {
  const end = label.lastIndexOf(" ");
  if (label.length < 12) return label;
  return svg`<tspan x=${x} dy="-7">${label.slice(0, end)}</tspan><tspan x=${x} dy="15">${label.slice(end + 1)}</tspan>`;
}

/** @param {Overview} overview */
export function linkPicture({ cluster: { members, leader } }) {
  if (members.length < 2) return "";
  const placed = members.map((member, index) => {
    const angle = (2 * Math.PI * index) / members.length;
    return { member, x: 200 + 168 * Math.sin(angle), y: MIDDLE_Y - 150 * Math.cos(angle) };
  });
  const links = placed.flatMap((a, index) =>
    placed.slice(index + 1).map((b) => ({ a, b, ...describe(a.member, b.member) })),
  );
  const words = links.map(({ a, b, label }) => `Nodes ${a.member.id} and ${b.member.id}: ${label}`).join(". ");
  // With an even number of members, the middles of opposite links coincide.
  const share = members.length % 2 ? 0.5 : 0.36;
  const height = Math.max(...placed.map(({ y }) => y)) + 44;
  return section(
    "Links",
    "Round trips between the members",
    html`<svg class="member-links" viewBox="0 0 400 ${height}" role="img" aria-label=${words}>
      ${links.map(({ a, b, kind }) => svg`<line class=${kind} x1=${a.x} y1=${a.y} x2=${b.x} y2=${b.y} />`)}
      ${links.map(({ a, b, kind, label }) => {
        const [x, y] = [a.x + (b.x - a.x) * share, a.y + (b.y - a.y) * share];
        return kind === "silent" ? "" : svg`<text class=${kind} x=${x} y=${y}>${wrapped(label, x)}</text>`;
      })}
      ${placed.map((one) => node(one, leader))}
    </svg>`,
  );
}
