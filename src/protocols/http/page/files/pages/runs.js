// The runs of sagas: stuck ones first, with their history and the buttons that resume them.

import { html } from "../lit/lit-html.js";
import { hasStatus } from "../core/api.js";
import { clock, commandLine, counted, duration, number, shown } from "../core/format.js";
import { filtered, here } from "../core/place.js";
import { mayWrite } from "../core/rights.js";
import { now as wallNow } from "../core/state.js";
import { actionButton } from "../ui/action.js";
import { explain } from "../ui/dialog.js";
import { LIMIT, searchField, tabs } from "../ui/filters.js";
import { table } from "../ui/table.js";
import { ago, beside, failure, heading, link, since } from "../ui/text.js";
import { endedRuns, findSagas, openRuns, request, requestKey, signal, signalKey } from "./sagas.js";

/** @typedef {import("./sagas.js").Run} Run */
/** @typedef {{runs: Run[], next?: string, note: string, refusal?: string}} Found */

/** Sagas that one refresh reads: each takes five requests. */
const SAGAS_MAX = 50;
/** Requests for many runs that are under way at a time. */
const AT_ONCE = 20;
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
    allButtons(runs.filter(mayResume)),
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
const groupOf = (run) => (run.stuck ? "Stuck" : run.state === "waiting" || run.waitsFor ? "Waiting" : "Running");

/** @param {Run} run */
const mayResume = (run) => Boolean(run.stuck) && run.stuck !== "record" && mayWrite(requestKey(run));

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
        cell: (run) => (mayResume(run) ? buttons(run) : signalButton(run)),
      },
    ],
  });
}

/** @param {Run} run */
const progress = (run) =>
  [
    now(run),
    run.history.length > 0 &&
      html` <button class="small" aria-label="History of ${shown(run.id)}" @click=${() => showHistory(run)}>
        History
      </button>`,
    run.waitsFor && !run.stuck && html`<p class="quiet">${waitOf(run)}</p>`,
    run.signalled.length > 0 && html`<p class="quiet">Signal stored: ${shown(run.signalled.join(", "))}</p>`,
    run.why && html`<p class="quiet">Stopped at ${shown(run.refused)}: ${shown(run.why)}</p>`,
    run.error &&
      html`<p class="critical">
        ${run.failures > 1 ? `Failed ${number(run.failures)} times: ` : ""}${shown(run.error)}
      </p>`,
    run.asked && html`<p role="status">Asked to ${shown(run.asked)}; waiting for a worker</p>`,
  ].filter(Boolean);

/** @param {Run} run */
function waitOf({ waitsFor, until }) {
  if (waitsFor === "service") return "Waits for the service";
  const left = until ? `; ${duration(Math.max(until - wallNow(), 0))} left` : "";
  return (waitsFor === "signal" ? "Waits for its signal" : "Waits") + left;
}

/** @param {Run} run */
function showHistory(run) {
  const events = run.history.map(
    ({ ms, step, undo, event, why, repeats }) =>
      html`<li>
        <small>${clock(ms, true)}</small> <b>${undo ? "undo of " : ""}${shown(step)}</b>:
        ${shown(event)}${repeats ? ` ${number(repeats + 1)} times` : ""}${why && `: ${shown(why)}`}
      </li>`,
  );
  const forgotten = run.forgotten
    ? html`<p class="quiet">Not kept: ${counted(run.forgotten, "earlier event")}.</p>`
    : "";
  explain(
    `History of ${shown(`${run.saga} ${run.id}`)}`,
    html`${forgotten}
      <ol>
        ${events}
      </ol>`,
  );
}

/** @param {string} step @param {string} state */
function dot(step, state) {
  const label = `${shown(step)}: ${state}`;
  return html`<span class="dot ${state.split(" ")[0]}" role="img" aria-label=${label} title=${label}></span>`;
}

/** @param {Run} run @param {number} index */
function stepState(run, index) {
  const isPast = run.state === "done" || index < run.at;
  const isIt = (/** @type {import("./sagas.js").Entry} */ entry) =>
    entry.step === run.steps[index] && entry.undo !== isPast;
  if (run.history.some((entry) => entry.event === "skipped" && isIt(entry))) return "skipped";
  if (isPast) return "done";
  if (index === run.at && !hasEnded(run)) return run.stuck ? "failed" : run.waitsFor ? "waiting" : "now";
  /** @param {boolean} undo @param {string} event */
  const has = (undo, event) =>
    run.history.some((entry) => entry.step === run.steps[index] && entry.undo === undo && entry.event === event);
  if (has(true, "kept") || (has(false, "done") && !has(true, "done") && !has(false, "waits")))
    return "done and its effect stays";
  return index <= run.steps.indexOf(run.refused) ? "undone" : "open";
}

/** @param {Run} run */
function now(run) {
  if (hasEnded(run)) return run.state === "done" ? "Done" : "Undone";
  if (run.state === "waiting" || run.stuck === "input") return "Not begun";
  if (run.awaits) return `To be undone; waits for the outcome of ${shown(run.steps[run.at] ?? "")}`;
  return (run.state === "undoing" ? "Undoing: " : "") + shown(run.steps[run.at] ?? "");
}

/**
 * Offers the next signal that the run lacks, also before it waits for it.
 * @param {Run} run
 */
function signalButton(run) {
  const step = run.steps.slice(run.at).find((name) => run.signals.includes(name) && !run.signalled.includes(name));
  if (run.state !== "running" || !step || !mayWrite(signalKey(run, step))) return "";
  const name = shown(`${run.saga} ${run.id}`);
  /** @returns {Action} */
  const action = () => ({
    title: `Send “${shown(step)}” to ${name}?`,
    command: ({ data }) => commandLine("saga signal", [run.saga, run.id, step, ...(data ? [data] : [])]),
    send: ({ data = "" }) => signal(run, step, data).then(() => `Sent “${shown(step)}” to ${name}`),
    body: html`<label class="field"
      ><b>Data</b> <small>JSON that later steps get; may be empty</small
      ><input name="data" autofocus autocomplete="off"
    /></label>`,
    verb: "Send",
  });
  return html`${actionButton("Signal…", action)} ${mayWrite(requestKey(run)) ? undoButton(run) : ""}`;
}

/** @param {Run} run */
function undoButton(run) {
  const name = shown(`${run.saga} ${run.id}`);
  const effect =
    run.stuck === "input"
      ? "No step has begun. The run ends as undone."
      : `The run stops. A call that is under way ends first. Then a worker undoes “${shown(run.steps[run.at] ?? "")}” and the steps before it, in reverse order. Steps without an undo keep their effect.`;
  return actionButton("Undo…", () => ({
    title: `Undo ${name}?`,
    command: () => commandLine("saga undo", [run.saga, run.id]),
    send: () => request(run, "undo", true).then(() => `Asked a worker to undo ${name}`),
    body: html`<p>${effect}</p>`,
    final: true,
    verb: "Undo",
  }));
}

/** @param {Run[]} stuck */
function allButtons(stuck) {
  if (stuck.length < 2) return "";
  const sagas = [...new Set(stuck.map((run) => run.saga))];
  /** @param {"retry" | "undo"} asked @param {string} verb @param {string} effect @returns {() => Action} */
  const act = (asked, verb, effect) => () => ({
    title: `${verb} ${number(stuck.length)} stuck runs?`,
    command: () => sagas.map((saga) => commandLine(`saga ${asked}`, [saga], ["--stuck"])).join("; "),
    send: async () => {
      let left = 0;
      const leaveOut = (/** @type {unknown} */ error) => {
        if (!hasStatus(error, 409)) throw error;
        left++;
      };
      for (let from = 0; from < stuck.length; from += AT_ONCE)
        await Promise.all(stuck.slice(from, from + AT_ONCE).map((run) => request(run, asked).catch(leaveOut)));
      const others = left ? `; left out ${counted(left, "run")} with an earlier request` : "";
      return `Asked the workers to ${asked} ${counted(stuck.length - left, "run")}${others}`;
    },
    body: html`<p>This concerns the stuck runs of ${shown(sagas.join(", "))} that match the search. ${effect}</p>`,
    final: asked === "undo",
    verb,
  });
  return html`<p class="row">
    ${actionButton("Retry all stuck…", act("retry", "Retry", "The workers try again now, with the same keys."))}
    ${actionButton("Undo all stuck…", act("undo", "Undo", "The workers undo their steps, in reverse order."))}
  </p>`;
}

/** @param {Run} run */
function buttons(run) {
  const isUndoing = run.state === "undoing";
  const hasBegun = run.stuck !== "input";
  const name = shown(`${run.saga} ${run.id}`);
  const step = `${isUndoing && !run.awaits ? "the undo of " : ""}“${shown(run.steps[run.at] ?? "")}”`;
  /** @param {"retry" | "skip"} asked @param {string} verb @param {string} effect */
  const act = (asked, verb, effect) => () => ({
    title: `${verb} ${step} of ${name}?`,
    command: () => commandLine(`saga ${asked}`, [run.saga, run.id]),
    send: () => request(run, asked).then(() => `Asked a worker to ${asked} ${step} of ${name}`),
    body: html`<p>${effect}</p>`,
    final: asked !== "retry",
    verb,
  });
  const skip = run.awaits
    ? `The undos begin without the outcome of ${step}. Check the service first, and reverse the step's effect there.`
    : `The run continues as if ${step} had succeeded. Do this if you did it by hand, or if it isn't needed.`;
  return html`${actionButton("Retry", act("retry", "Retry", "A worker tries again now, with the same key."), "small harmless", { immediate: true })}
  ${hasBegun ? actionButton("Skip…", act("skip", "Skip", skip)) : ""} ${isUndoing ? "" : undoButton(run)}`;
}
