// Lanes on one time axis. The pointer or the arrow keys choose a moment, which all lanes show.

import { html, svg } from "../lit/lit-html.js";
import { clock } from "../core/format.js";
import { redraw, state } from "../core/state.js";

/** @typedef {{name: string, value: string, plot: unknown, kind?: string, tone?: string}} Lane */

/** Presses of an arrow key that cross the axis. */
export const STEPS = 72;

/**
 * The chosen moment as a share of the axis, and the chart that has the tip.
 * @type {{share: number, chart: string} | undefined}
 */
let cursor;
addEventListener("hashchange", () => (cursor = undefined));

/** @param {Period} axis */
export const length = (axis) => Math.max(1, axis.to_wall_ms - axis.from_wall_ms);

/** @param {Period} axis */
export const chosenTime = (axis) => cursor && axis.from_wall_ms + cursor.share * length(axis);

/** @param {Period} axis @param {number} wall */
export const percent = (axis, wall) => Math.max(0, Math.min(100, ((wall - axis.from_wall_ms) / length(axis)) * 100));

/** @param {Period} period @param {number} wall */
export const covers = (period, wall) => period.from_wall_ms <= wall && wall <= period.to_wall_ms;

/**
 * The place of a bar, in percent. Even the shortest period stays visible.
 * @param {Period} axis @param {Period} period
 */
export function extent(axis, period) {
  const x = Math.min(99.5, percent(axis, period.from_wall_ms));
  return { x, width: Math.max(0.5, percent(axis, period.to_wall_ms) - x) };
}

/** @param {number} x @param {string} kind */
export const rule = (x, kind) => svg`<line class=${kind} x1="${x}%" x2="${x}%" y2="100%" />`;

/** @param {number} x */
const anchor = (x) => (x < 4 ? "start" : x > 96 ? "end" : "middle");

/**
 * A filled curve with a label at its peak. A missing value leaves a gap.
 * @param {Period} axis @param {[wall: number, value: number | null][]} points
 * @param {(value: number) => string} format
 */
export function curve(axis, points, format, stepped = false) {
  const peak = Math.max(0, ...points.map(([, value]) => value ?? 0));
  let [stroke, area, run, start, peakX] = ["", "", "", 0, 0];
  points.forEach(([wall, value], index) => {
    if (value === null) return;
    const [x, y] = [percent(axis, wall), 100 - (value / (peak || 1)) * 72];
    if (value === peak) peakX = x;
    if (!run) {
      // A sample covers the time since the previous one.
      start = percent(axis, points[index - 1]?.[0] ?? 0);
      run = `M${start} ${y}`;
    }
    run += stepped ? `H${x}V${y}` : `L${x} ${y}`;
    if (typeof points[index + 1]?.[1] !== "number")
      [stroke, area, run] = [stroke + run, `${area}${run}V100H${start}z`, ""];
  });
  return svg`<svg viewBox="0 0 100 100" preserveAspectRatio="none" overflow="visible">
    <path class="area" d=${area} /><path class="stroke" d=${stroke} /></svg>
    <text x="${peakX}%" y="28%" dy="-5" text-anchor=${anchor(peakX)}>${peak ? format(peak) : ""}</text>`;
}

/** @param {Period} axis @param {number} parts */
const ticks = (axis, parts) =>
  Array.from({ length: parts + 1 }, (_, index) => {
    const x = (index / parts) * 100;
    const time =
      index === parts && !state.lost
        ? "now"
        : clock(axis.from_wall_ms + (length(axis) * index) / parts, length(axis) < 600_000);
    return svg`${rule(x, "grid")}
      <text class=${index % parts ? "wide-only" : ""} x="${x}%" y="100%" dy="17" text-anchor=${anchor(x)}>${time}</text>`;
  });

/** @param {Lane} lane */
const lane = ({ name, value, plot, kind, tone }) =>
  html`<div class="lane ${kind}">
    <div class="row"><span class="quiet">${name}</span><b class=${tone ?? ""}>${value}</b></div>
    <svg class="plot" aria-hidden="true">${plot}</svg>
  </div>`;

/** @param {number} x @param {string[]} lines */
function tip(x, lines) {
  const box = html`<div class="tip ${x > 50 ? "before" : ""}">${lines.map((line) => html`<p>${line}</p>`)}</div>`;
  return svg`<foreignObject x="${x > 50 ? 0 : x}%" y="35%" width="${Math.max(x, 100 - x)}%" height="65%">${box}</foreignObject>`;
}

/**
 * @param {string} label @param {Period} axis @param {Lane[]} lanes
 * @param {{kind?: string, parts?: number, notes?: (wall: number) => string[]}} options `notes`
 *   returns the events of a moment.
 */
export function chart(label, axis, lanes, { kind = "", parts = 6, notes } = {}) {
  /** @param {number} [share] */
  const choose = (share) => {
    cursor = share === undefined ? undefined : { share: Math.max(0, Math.min(1, share)), chart: label };
    // Removing a focused chart fires `blur` in the middle of a drawing.
    queueMicrotask(redraw);
  };
  /** @param {{currentTarget: Element, clientX: number}} event */
  const point = ({ currentTarget, clientX }) => {
    const { left, width } = currentTarget.getBoundingClientRect();
    choose((clientX - left) / width);
  };
  const share = cursor?.share ?? 1;
  /** @param {KeyboardEvent} event */
  const press = (event) => {
    /** @type {Record<string, number | undefined>} */
    const moves = { ArrowLeft: share - 1 / STEPS, ArrowRight: share + 1 / STEPS, Home: 0, End: 1, Escape: undefined };
    if (!(event.key in moves) || event.altKey) return;
    event.preventDefault();
    choose(moves[event.key]);
  };
  const wall = chosenTime(axis);
  const events = (wall && notes?.(wall)) || [];
  const lines = events.length ? events : [wall ? clock(wall, true) : "now"];
  return html`<div class="chart ${kind}">
    <div class="layer"><svg class="plot" aria-hidden="true">${ticks(axis, parts)}</svg></div>
    ${lanes.map(lane)}
    <div
      class="layer"
      role="slider"
      tabindex="0"
      aria-label=${label}
      aria-valuenow=${Math.round(share * 100)}
      aria-valuetext=${[...lines, ...lanes.map(({ name, value }) => `${name} ${value}`)].join(", ")}
      @pointermove=${point}
      @pointerdown=${point}
      @pointerleave=${() => choose()}
      @blur=${() => choose()}
      @keydown=${press}
    >
      <svg class="plot" aria-hidden="true">
        ${cursor && rule(share * 100, "cursor")}${cursor?.chart === label ? tip(share * 100, lines) : ""}
      </svg>
    </div>
  </div>`;
}
