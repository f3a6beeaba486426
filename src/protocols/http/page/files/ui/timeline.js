// The cluster's last hours as lanes of a chart.

import { svg } from "../lit/lit-html.js";
import { read } from "../core/api.js";
import { duration } from "../core/format.js";
import { filtered } from "../core/place.js";
import { chosenTime, covers, curve, extent } from "./chart.js";
import { tabs } from "./filters.js";

const RANGES = ["1h", "6h", "24h"];
const TONES = { leads: "", up: "quiet", stopped: "warning", down: "critical" };

/** @param {Place} place */
const range = ({ params }) => RANGES.find((last) => last === params.last) ?? "6h";

/** @param {Place} place @returns {Promise<Timeline>} */
export async function loadTimeline(place) {
  const timeline = await read("/v1/timeline", { last: range(place) });
  return { ...timeline, from_wall_ms: Math.max(timeline.from_wall_ms, timeline.started_wall_ms) };
}

/** @param {Place} place */
export const rangeTabs = (place, kind = "") =>
  tabs(
    "Time range",
    RANGES.map((last) => ({
      label: last.replace("h", " h"),
      href: filtered({ last }),
      current: last === range(place),
    })),
    kind,
  );

/** @param {Timeline} timeline @param {MemberHealth} member */
export function memberLane(timeline, member) {
  const spans = timeline.members.find(({ id }) => id === member.id)?.spans ?? [];
  const wall = chosenTime(timeline);
  const state = wall ? spans.findLast((span) => covers(span, wall))?.state : member.state;
  // The thin bars come first, so that they can't hide a short outage.
  const plot = spans
    .toSorted((a, b) => Number(b.state === "up") - Number(a.state === "up"))
    .map((span) => {
      const { x, width } = extent(timeline, span);
      const half = span.state === "up" ? 2.5 : 4.5;
      return svg`<rect class=${span.state} x="${x}%" width="${width}%" y=${13 - half} height=${2 * half} rx=${half} />`;
    });
  return { name: `Node ${member.id}`, value: state ?? "–", tone: state && TONES[state], plot };
}

/**
 * Returns a lane with the cluster's outages, if the axis has any.
 * @param {Period} axis @param {Period[]} all
 */
export function outageLanes(axis, all) {
  const outages = all.filter((outage) => outage.to_wall_ms > axis.from_wall_ms);
  const plot = outages.map((outage) => {
    const { x, width } = extent(axis, { ...outage, from_wall_ms: Math.max(outage.from_wall_ms, axis.from_wall_ms) });
    return svg`<rect class="down" x="${x}%" width="${width}%" y="8.5" height="9" rx="4.5" />`;
  });
  const total = outages.reduce((sum, outage) => sum + outage.to_wall_ms - outage.from_wall_ms, 0);
  return outages.length ? [{ name: "Outage", value: duration(total), tone: "critical", plot }] : [];
}

/**
 * @param {Timeline} timeline @param {string} name @param {Measure} measure
 * @param {(value: number) => string} format
 */
export function measureLane(timeline, name, measure, format, kind = "") {
  const samples = timeline.now
    ? [...timeline.samples, { ...timeline.now, wall_ms: timeline.to_wall_ms }]
    : timeline.samples;
  const wall = chosenTime(timeline) ?? timeline.to_wall_ms;
  const value = samples.find((sample) => sample.wall_ms >= wall)?.[measure] ?? null;
  const plot = curve(
    timeline,
    samples.map((sample) => [sample.wall_ms, sample[measure]]),
    format,
    measure === "waiting",
  );
  return { name, value: value === null ? "–" : format(value), plot, kind: `curve ${kind}` };
}
