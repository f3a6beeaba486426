// The cluster: how many members may fail, the members, their load, and each change of leader.

import { html } from "../lit/lit-html.js";
import { age, counted, duration, figure, number, precise, shown, size } from "../core/format.js";
import { isAdmin } from "../core/rights.js";
import { now } from "../core/state.js";
import { dated, membersUp, safety } from "../core/verdict.js";
import { actionButton } from "../ui/action.js";
import { chart } from "../ui/chart.js";
import { ring } from "../ui/icons.js";
import { problemList } from "../ui/problems.js";
import { table } from "../ui/table.js";
import { beside, heading, moment, section } from "../ui/text.js";
import { loadTimeline, measureLane, rangeTabs } from "../ui/timeline.js";
import { explainAdding, makeLeader } from "./cluster-actions.js";
import { linkPicture } from "./cluster-links.js";

/** @typedef {Member & Partial<MemberHealth>} Row */

export const load = loadTimeline;

/** @param {Timeline} timeline @param {Place} place @param {Overview} overview */
export function view(timeline, place, overview) {
  const { cluster, nodes, problems } = overview;
  const lanes = [
    measureLane(timeline, "Writes a second", "writes", figure),
    measureLane(timeline, "Write, p99", "write_p99_ms", precise),
    measureLane(timeline, "Reads a second", "reads", figure),
    measureLane(timeline, "Disk sync, p99", "sync_p99_ms", precise),
  ];
  const changes = timeline.leaders.filter(({ previous }) => previous !== null).length;
  return [
    heading(dated(safety(overview), overview), {
      logo: ring(nodes),
      detail: membersUp(overview, true),
      tools: [
        rangeTabs(place),
        isAdmin() ? html`<button @click=${() => explainAdding(cluster.members)}>Add a member…</button>` : "",
      ],
    }),
    problemList(problems.filter(({ lock }) => !lock)),
    members(overview, Number(place.params.node)),
    html`<section class="load">${lanes.map((lane) => chart(lane.name, timeline, [lane], { parts: 2 }))}</section>`,
    linkPicture(overview),
    section(
      "Leaders",
      `${counted(changes, "change")} in ${age(timeline.leaders.at(-1)?.wall_ms ?? timeline.started_wall_ms)}`,
      leaders(timeline.leaders),
    ),
    html`<p class="foot">Term ${number(cluster.term)}, revision ${number(cluster.revision)}</p>`,
    filesChecked(nodes),
  ];
}

/** @param {MemberHealth[]} nodes */
function filesChecked(nodes) {
  const parts = nodes.flatMap(
    ({ id, files_checked_wall_ms: wall, damage_findings: found, damage_repairs: repaired }) => {
      const counts = found ? ` (damage found: ${number(found)}, repaired: ${number(repaired ?? 0)})` : "";
      return wall ? [`node ${id} ${age(wall)} ago${counts}`] : [];
    },
  );
  return parts.length ? html`<p class="foot">Files checked: ${parts.join(", ")}</p>` : "";
}

/** @param {number} share */
const meter = (share) =>
  html`<svg
    class="meter ${share > 0.8 ? "warning" : ""}"
    width="40"
    height="4"
    role="img"
    aria-label="${number(share * 100)} % used"
  >
    <rect width="40" height="4" rx="2" />
    <rect width=${Math.max(3, share * 40)} height="4" rx="2" />
  </svg> `;

/** @param {Row} member */
function role({ state, voter, alarms }) {
  if (alarms?.some(({ kind }) => kind === "quarantined")) return html`<b class="critical">Quarantined</b>`;
  if (state === "leads") return html`<span class="badge accent">Leader</span>`;
  if (state === "down") return html`<b class="critical">Down</b>`;
  return state === "stopped" ? html`<b class="warning">Stopped</b>` : voter ? "Voter" : "Learner";
}

/** @param {Row} member */
const disk = ({ disk_free_bytes: free = 0, disk_total_bytes: total }) => [
  total ? meter(1 - free / total) : "",
  `${size(free)} free`,
];

/** @param {Row} member */
const memory = ({ state_memory_bytes: used = 0, state_bytes_max: max }) =>
  max ? [meter(used / max), `${size(used)} of ${size(max)}`] : size(used);

/**
 * A column that only a running member can fill.
 * @param {string} head @param {number} width @param {string} kind
 * @param {(member: Row) => unknown} cell
 * @returns {Column<Row>}
 */
const reported = (head, width, kind, cell) => ({
  head,
  width,
  kind: `labelled ${kind}`,
  cell: (member) => (member.reachable ? cell(member) : "–"),
});

/** @param {Overview} overview @param {number} selected */
function members({ cluster, nodes }, selected) {
  /** @type {Row[]} */
  const rows = cluster.members.map((member) => ({ ...member, ...nodes.find(({ id }) => id === member.id) }));
  return table({
    label: "Members",
    kind: "two-lines members",
    rows,
    selected,
    key: ({ id }) => id,
    empty: "This member belongs to no cluster yet.",
    columns: [
      {
        head: "Member",
        kind: "top wrap",
        cell: ({ id, client_address }) => [html`<strong>Node ${id}</strong>`, beside(shown(client_address))],
      },
      { head: "Role", kind: "top-end quiet", width: 92, cell: role },
      reported(
        "Behind",
        64,
        "figure",
        ({ behind_entries }) => html`<span title="Log entries">${behind_entries ? number(behind_entries) : "–"}</span>`,
      ),
      reported("Disk sync, p99", 100, "figure", ({ sync_p99_ms }) => precise(sync_p99_ms ?? null)),
      reported("Disk", 170, "", disk),
      reported("Memory", 190, "", memory),
      reported(
        "Version",
        62,
        "quiet",
        ({ version, commit }) => html`<span title="${version} ${commit}">${version}</span>`,
      ),
      reported("Up for", 96, "figure", ({ uptime_ms = 0 }) => duration(uptime_ms)),
      {
        head: "",
        kind: "figure",
        width: 114,
        cell: ({ id, voter, state }) =>
          isAdmin() && voter && state === "up" ? actionButton("Make leader…", () => makeLeader(id)) : "",
      },
    ],
  });
}

/** @param {Leadership[]} rows */
const leaders = (rows) =>
  table({
    label: "Leaders",
    rows,
    key: ({ term, wall_ms }) => `${term} ${wall_ms}`,
    empty: "This member has seen no leader yet.",
    columns: [
      { head: "Since", kind: "quiet top-end", width: "14%", cell: ({ wall_ms }) => moment(wall_ms) },
      { head: "Leader", kind: "top", width: "16%", cell: ({ leader }) => `Node ${leader}` },
      {
        head: "Led for",
        kind: "figure labelled",
        width: "15%",
        cell: ({ wall_ms, until_wall_ms }) => duration((until_wall_ms ?? now()) - wall_ms),
      },
      { head: "Writes paused", kind: "figure labelled", width: "15%", cell: ({ pause_ms }) => precise(pause_ms) },
      { head: "Why it changed", kind: "quiet wrap below", cell: ({ why }) => why },
    ],
  });
