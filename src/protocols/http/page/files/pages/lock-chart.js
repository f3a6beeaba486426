// A lock's holders and the length of its queue on one time axis.

import { svg } from "../lit/lit-html.js";
import { clock, number, precise, program, programOnHost } from "../core/format.js";
import { now } from "../core/state.js";
import { chart, covers, curve, extent, percent, rule } from "../ui/chart.js";
import { outageLanes } from "../ui/timeline.js";

const [SPAN_MS_MIN, SPAN_MS_MAX] = [10_000, 6 * 3600_000];

/**
 * Rebuilds the queue's length over time from the start and the end of each wait.
 * @param {LockStory} lock @param {Hold[]} holds @param {Period} axis
 * @returns {[number, number][]}
 */
function queueLengths(lock, holds, axis) {
  const waits = [
    ...holds.map((hold) => ({ from: hold.claimed_wall_ms, to: hold.from_wall_ms })),
    ...lock.gave_up.map((wait) => ({ from: wait.claimed_wall_ms, to: wait.to_wall_ms })),
    ...lock.waiters.map((claim) => ({ from: claim.claimed_wall_ms, to: Infinity })),
  ];
  const changes = [axis.from_wall_ms, ...waits.flatMap(({ from, to }) => [from, to])].filter((wall) =>
    covers(axis, wall),
  );
  /** @type {[number, number][]} */
  const lengths = changes
    .sort((a, b) => a - b)
    .map((wall) => [wall, waits.filter(({ from, to }) => from <= wall && wall < to).length]);
  return [...lengths, [axis.to_wall_ms, lock.waiting]];
}

/** @param {Period} axis @param {Hold} hold */
function bar(axis, hold) {
  const { x, width } = extent(axis, hold);
  // A letter takes about 1 % of a wide chart, and 3 % on a phone.
  const room = width / (program(hold).length + 1);
  return svg`<svg x="${x}%" width="${width}%" y="5" height="30">
    <rect class=${hold.ended ? "" : "leads"} width="100%" height="100%" rx="5" />
    <text class=${room < 3 ? "wide-only" : ""} x="8" y="19">${room < 0.9 ? "" : program(hold)}</text></svg>`;
}

/** @param {LockStory} lock @param {Hold[]} all Newest first. @param {string} tone */
export function lockChart(lock, all, tone) {
  // The axis covers the last hours, and always the newest hold.
  const holds = all.filter((hold, index) => !index || hold.to_wall_ms > now() - SPAN_MS_MAX).reverse();
  const axis = {
    from_wall_ms: Math.min(now() - SPAN_MS_MIN, ...holds.map((hold) => hold.from_wall_ms)),
    to_wall_ms: now(),
  };
  const lengths = queueLengths(lock, holds, axis);
  const losses = holds.filter((hold) => hold.lost).map((hold) => rule(percent(axis, hold.to_wall_ms), "forced"));
  const lanes = [
    { name: "Holder", value: "", kind: "holds", plot: [holds.map((hold) => bar(axis, hold)), losses] },
    { name: "Waiting", value: "", kind: `curve ${tone}`, plot: curve(axis, lengths, number, true) },
    ...outageLanes(axis, lock.outages).map((lane) => ({ ...lane, value: "" })),
  ];
  /** @param {number} wall */
  const notes = (wall) => [
    `${clock(wall, true)}, ${number(lengths.findLast(([from]) => from <= wall)?.[1] ?? 0)} waiting`,
    ...holds
      .filter((hold) => covers(hold, wall))
      .slice(0, 3)
      .map((hold) => `${programOnHost(hold)}, ${precise(hold.to_wall_ms - hold.from_wall_ms)}`),
  ];
  return chart("Holders and queue over time", axis, lanes, { kind: "story", notes });
}
