// The runs of sagas: stuck ones first, with the reason and the buttons that resume them.

import { html } from "../lit/lit-html.js";
import { hasStatus } from "../core/api.js";
import { commandLine, number, shown } from "../core/format.js";
import { filtered, here } from "../core/place.js";
import { mayWrite } from "../core/rights.js";
import { actionButton } from "../ui/action.js";
import { LIMIT, searchField, tabs } from "../ui/filters.js";
import { table } from "../ui/table.js";
import { ago, beside, failure, heading, link, since } from "../ui/text.js";
import { endedRuns, findSagas, openRuns, request, requestKey } from "./sagas.js";

/** @typedef {import("./sagas.js").Run} Run */
/** @typedef {{runs: Run[], next?: string, note: string, refusal?: string}} Found */

/** Sagas that one refresh reads: each takes four requests. */
const SAGAS_MAX = 50;
const TABS = { "": "Open", done: "Done", undone: "Undone" };

/** @param {Place} place @returns {Promise<Found>} */
export async function load({ name: outcome, params: { prefix = "", after = "" } }) {
  const [saga = "", id = ""] = prefix.trim().split(/\s+/);
  try {
    const { names, searching } = await findSagas(saga);
    const sagas = names.slice(0, SAGAS_MAX);
    let note = searching ? "Still searching the keys for sagas. Type a saga's name to find it at once." : "";
    if (names.length > SAGAS_MAX) note = `Only the first ${SAGAS_MAX} sagas are shown. Type a name to see others.`;
    if (outcome) return { ...(await endedRuns(sagas, { id, outcome, after, limit: LIMIT })), note };
    const lists = await Promise.all(sagas.map((name) => openRuns(name, id)));
    if (lists.some((list) => list.more))
      note = "More runs are open than this page reads. `ringfence saga list` has all.";
    return { runs: lists.flatMap((list) => list.runs).sort((a, b) => a.since - b.since), note };
  } catch (error) {
    // The search field must stay: it lets a narrow role name what it may read.
    if (!hasStatus(error, 401, 403)) throw error;
    return {
      runs: [],
      note: "Type the name of a saga that you may read.",
      refusal: /** @type {Error} */ (error).message,
    };
  }
}

/** @param {Found} found @param {Place} place */
export function badge({ runs }, { name, params }) {
  const stuck = runs.filter((run) => run.stuck).length;
  if (name || params.prefix || !runs.length) return "";
  return stuck ? html`<b class="critical">${number(stuck)} stuck</b>` : number(runs.length);
}

/** @param {Found} found @param {Place} place */
export function view({ runs, next, note, refusal }, place) {
  const stuck = runs.filter((run) => run.stuck).length;
  const choices = Object.entries(TABS).map(([name, label]) => ({
    label,
    href: filtered({}, { ...here(), name }),
    current: name === place.name,
    count: name || place.name ? undefined : runs.length,
  }));
  return [
    heading("Runs", {
      count: stuck ? `${number(stuck)} ${stuck > 1 ? "need" : "needs"} you` : "",
      tools: tabs("Outcome", choices),
    }),
    searchField("Saga and id", "the start of a saga's name, a space, the start of an id", "prefix"),
    refusal ? failure(refusal) : runTable(runs, place.name, whyEmpty(place, next)),
    html`<p class="more row">
      <small class="grow">${note}</small>${place.params.after && link(filtered({}), "First page")}
      ${next && link(filtered({ after: next }), "Next")}
    </p>`,
  ];
}

/** @param {Place} place @param {string | undefined} next */
function whyEmpty(place, next) {
  if (next) return "None among the runs read so far.";
  if (place.name || place.params.prefix) return "There is no such run.";
  return html`No run is open. <code>ringfence saga start NAME ID</code> starts one.`;
}

/** @param {Run} run */
const groupOf = (run) => (run.stuck ? "Stuck" : run.state === "waiting" ? "Waiting" : "Running");

/** @param {Run} run */
const hasEnded = (run) => run.state === "done" || run.state === "undone";

/** @param {Run[]} runs @param {string} outcome @param {unknown} empty */
function runTable(runs, outcome, empty) {
  /** @param {string} group */
  const runsOf = (group) => runs.filter((run) => groupOf(run) === group);
  /** @param {string} group */
  const groupHead = (group, count = runsOf(group).length) =>
    html`<span class=${group === "Stuck" ? "critical" : ""}>${group}</span>
      ${number(count)}${count > LIMIT ? `, the oldest ${LIMIT} shown` : ""}`;
  return table({
    label: "Runs",
    kind: "two-lines runs",
    empty,
    key: (run) => run.key,
    group: outcome ? undefined : groupOf,
    groupHead,
    rows: outcome ? runs : ["Stuck", "Running", "Waiting"].flatMap((group) => runsOf(group).slice(0, LIMIT)),
    columns: [
      {
        head: "Run",
        kind: "top wrap",
        width: "21%",
        cell: (run) =>
          html`<a href="#/keys/${encodeURIComponent(run.key)}"><b>${shown(run.saga)}</b>${beside(shown(run.id))}</a>`,
      },
      {
        head: "Steps",
        kind: "wrap",
        width: "16%",
        cell: (run) =>
          run.state === "waiting"
            ? dot("Start", "waiting")
            : run.steps.map((step, index) => dot(step, stepState(run, index))),
      },
      { head: outcome ? "Outcome" : "Now", kind: "wrap", cell: progress },
      {
        head: outcome ? "Ended" : "For",
        kind: "figure top-end",
        width: outcome ? 130 : 100,
        cell: (run) => (hasEnded(run) ? ago : since)(run.since),
      },
      {
        head: "",
        kind: "figure",
        width: outcome ? 8 : 216,
        cell: (run) => (run.stuck && run.stuck !== "record" && mayWrite(requestKey(run)) ? buttons(run) : ""),
      },
    ],
  });
}

/** @param {Run} run */
const progress = (run) => [
  now(run),
  run.why && html`<p class="quiet">Stopped at ${shown(run.refused)}: ${shown(run.why)}</p>`,
  run.error &&
    html`<p class="critical">
      ${run.failures > 1 ? `Failed ${number(run.failures)} times: ` : ""}${shown(run.error)}
    </p>`,
  run.asked && html`<p role="status">Asked to ${shown(run.asked)}; waiting for a worker</p>`,
];

/** @param {string} step @param {string} state */
function dot(step, state) {
  const label = `${shown(step)}: ${state}`;
  return html`<span class="dot ${state}" role="img" aria-label=${label} title=${label}></span>`;
}

/** @param {Run} run @param {number} index */
function stepState(run, index) {
  if (run.state === "done" || index < run.at) return "done";
  if (index === run.at && !hasEnded(run)) return run.stuck ? "failed" : "now";
  return index <= run.steps.indexOf(run.refused) ? "undone" : "open";
}

/** @param {Run} run */
function now(run) {
  if (hasEnded(run)) return run.state === "done" ? "Done" : "Undone";
  if (run.state === "waiting" || run.stuck === "input") return "Not begun";
  return (run.state === "undoing" ? "Undoing: " : "") + shown(run.steps[run.at] ?? "");
}

/** @param {Run} run */
function buttons(run) {
  const isUndoing = run.state === "undoing";
  const hasBegun = run.stuck !== "input";
  const name = shown(`${run.saga} ${run.id}`);
  const step = `${isUndoing ? "the undo of " : ""}“${shown(run.steps[run.at] ?? "")}”`;
  /** @param {"retry" | "skip" | "undo"} asked @param {string} verb @param {string} effect */
  const act = (asked, verb, effect) => () => ({
    title: asked === "undo" ? `Undo ${name}?` : `${verb} ${step} of ${name}?`,
    command: () => commandLine(`saga ${asked}`, [run.saga, run.id]),
    send: () =>
      request(run, asked).then(() => `Asked a worker to ${asked} ${asked === "undo" ? "" : `${step} of `}${name}`),
    body: html`<p>${effect}</p>`,
    final: asked !== "retry",
    verb,
  });
  const skip = `The run continues as if ${step} had succeeded. Do this if you did it by hand, or if it isn't needed.`;
  const undo = `The run stops. A worker undoes ${step} and the steps before it, in reverse order. Steps without an undo keep their effect.`;
  return html`${actionButton("Retry", act("retry", "Retry", "A worker tries again now, with the same key."), "small harmless", { immediate: true })}
  ${hasBegun ? actionButton("Skip…", act("skip", "Skip", skip)) : ""}
  ${isUndoing ? "" : actionButton("Undo…", act("undo", "Undo", hasBegun ? undo : "No step has begun. The run ends as undone."))}`;
}
