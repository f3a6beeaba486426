// The first page: the verdict, its causes, then the last hours.

import { html } from "../lit/lit-html.js";
import { read } from "../core/api.js";
import { clock, figure, number, precise, shown } from "../core/format.js";
import { lockId } from "../core/place.js";
import { seesAllLocks } from "../core/rights.js";
import { membersUp, verdict, withSafety } from "../core/verdict.js";
import { STEPS, chart, length } from "../ui/chart.js";
import { ring } from "../ui/icons.js";
import { problemList } from "../ui/problems.js";
import { table } from "../ui/table.js";
import { heading, link, section } from "../ui/text.js";
import { loadTimeline, measureLane, memberLane, outageLanes, rangeTabs } from "../ui/timeline.js";
import { eventList } from "./events.js";
import { lockColumns } from "./locks.js";

/** Rows of the two lists. */
const ROWS = 5;

/** @typedef {[Timeline, {events: ClusterEvent[]}]} Data */

/** @param {Place} place @returns {Promise<Data>} */
export const load = (place) => Promise.all([loadTimeline(place), read("/v1/events", { limit: 100 })]);

/** @param {Data} data @param {Place} place @param {Overview} overview */
export function view([timeline, { events }], place, overview) {
  const { nodes, problems, queues, counts } = overview;
  const queued = table({
    label: "Locks with a queue",
    rows: queues.slice(0, ROWS),
    key: lockId,
    host: (lock) => lock.holder.host,
    columns: lockColumns(overview),
    empty: seesAllLocks() ? "Nobody waits for a lock." : "No lock that you may see has a queue.",
  });
  return html`${heading(verdict(overview), { logo: ring(nodes), detail: withSafety(membersUp(overview), overview), tools: rangeTabs(place, "wide-only") })}
    ${problemList(problems)} ${lastHours(timeline, events, overview)}
    <div class="columns">
      ${section("Locks with a queue", link("#/locks", counts.locks > 1 ? `All ${number(counts.locks)} locks` : "All locks"), queued)}
      ${section("Events", link("#/events", "All"), eventList(events.slice(0, ROWS)))}
    </div>`;
}

/** @param {Timeline} timeline @param {ClusterEvent[]} events @param {Overview} overview */
function lastHours(timeline, events, { nodes, problems }) {
  const lanes = [
    ...nodes.map((node) => memberLane(timeline, node)),
    ...outageLanes(timeline, timeline.outages),
    measureLane(timeline, "Writes", "writes", (rate) => `${figure(rate)} /s`, "wide-only"),
    measureLane(timeline, "p99 write", "write_p99_ms", precise, "wide-only"),
    measureLane(timeline, "Waiting", "waiting", number, problems.some(({ lock }) => lock) ? "warning" : ""),
  ];
  /** @param {number} wall */
  const notes = (wall) =>
    events
      .filter((event) => Math.abs(event.wall_ms - wall) <= length(timeline) / STEPS)
      .reverse()
      .slice(0, 4)
      .map((event) => `${clock(event.wall_ms, true)} ${shown(event.text)}`);
  return chart("Members, load and queues over time", timeline, lanes, { notes });
}
