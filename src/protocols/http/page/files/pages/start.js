// The overview of an unused cluster: three commands, each ticked off when its result appears.

import { html } from "../lit/lit-html.js";
import { read } from "../core/api.js";
import { age, counted, lockName, programOnHost } from "../core/format.js";
import { lockId } from "../core/place.js";
import { isAdmin } from "../core/rights.js";
import { reload, state } from "../core/state.js";
import { membersUp } from "../core/verdict.js";
import { command } from "../ui/copy.js";
import { icon, ring } from "../ui/icons.js";
import { heading, link, pulse } from "../ui/text.js";

/** A cluster with more locks and keys than this is in real use. */
const TRIAL_SIZE = 10;

/** @type {boolean | undefined} */
let isOpen;
/** A step stays ticked after its command has ended. @type {Set<number>} */
const ticked = new Set();

/** @param {Overview} overview */
export function applies({ cluster, counts, problems }) {
  // A new cluster may start at a large, round revision from the clock.
  const isUnused = cluster.revision <= 1 || (cluster.revision > 1e12 && cluster.revision % 1000 === 0);
  isOpen ??= isUnused && counts.locks + counts.keys === 0;
  if (counts.locks + counts.keys > TRIAL_SIZE) isOpen = false;
  return isOpen && isAdmin() && problems.every(({ severity }) => severity === "notice");
}

function leave() {
  isOpen = false;
  reload();
}

export const load = () => read("/v1/browse/locks", { limit: TRIAL_SIZE });

/** @param {LockRow | undefined} lock @param {string} verb */
const held = (lock, verb) =>
  lock &&
  html`<b>${lockName(lock)}</b> ${programOnHost(lock.holder)} has ${verb} for ${age(lock.holder.granted_wall_ms)}
    ${link(`#/locks/${lockId(lock)}`, "Open")}`;

/**
 * @param {{title: string, words: string, hint: string, result: unknown}} step
 * @param {number} index
 */
function step({ title, words, hint, result }, index) {
  if (result) ticked.add(index);
  const endpoints = /^http:\/\/(127\.0\.0\.1|localhost):7601$/.test(location.origin)
    ? ""
    : `--endpoints ${location.origin} `;
  return html`<li>
    ${ticked.has(index) ? html`<span class="number done" role="img" aria-label="Done">${icon("check")}</span>` : html`<span class="number">${index + 1}</span>`}
    <div class="grow">
      <h2>${title}</h2>
      ${command(`ringfence ${endpoints}${words}`)} ${result ? html`<p>${pulse} ${result}</p>` : ""}
      <p class="quiet">${hint}</p>
    </div>
  </li>`;
}

/** @param {LockList} data @param {Place} _ @param {Overview} overview */
export function view({ locks }, _, overview) {
  const { counts, nodes, temporary, cluster } = overview;
  const steps = [
    {
      title: "Take a lock",
      words: "lock run nightly-job -- sleep 60",
      hint: "Run it in a second shell, too: that one waits.",
      result: held(
        locks.find((lock) => !lock.election),
        "held it",
      ),
    },
    {
      title: "Write a key, and change it",
      words: "kv put config/colour blue",
      hint: "Then write another colour. The page shows both versions, and can restore the first.",
      result: counts.keys && html`The cluster has ${counted(counts.keys, "key")} ${link("#/keys", "Open")}`,
    },
    {
      title: "Elect a leader",
      words: "elect run scheduler --value first -- sleep 60",
      hint: "One candidate leads, and the next takes over when it ends.",
      result: held(
        locks.find((lock) => lock.election),
        "led",
      ),
    },
  ];
  const detail =
    temporary && !state.lost
      ? `Node ${cluster.answered_by} runs alone and keeps nothing when it stops: good for trying things.`
      : membersUp(overview);
  return html`${heading("Three commands to start with", { logo: ring(nodes), detail, tools: html`<button @click=${leave}>Show the overview</button>` })}
    <ol class="steps">
      ${steps.map(step)}
    </ol>
    <p class="quiet">
      From a program: Rust, Python, Node, Go, Java, curl, or any client of etcd. See <code>docs/languages.md</code>.
    </p>`;
}
