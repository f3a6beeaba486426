// The present problems, each with its cause, its start and the next step.

import { html } from "../lit/lit-html.js";
import { age, shown } from "../core/format.js";
import { here, lockId } from "../core/place.js";
import { sign } from "./icons.js";
import { moment } from "./text.js";

/** @param {Problem} problem */
function nextStep({ kind, lock, node }) {
  if (kind === "saga") return html`<a class="button small" href="#/runs">Open runs</a>`;
  if (lock) return html`<a class="button small" href="#/locks/${lockId(lock)}">Open lock</a>`;
  if (here().part === "cluster") return "";
  return html`<a class="button small" href="#/cluster${node ? `?node=${node}` : ""}"
    >Open ${node ? `node ${node}` : "cluster"}</a
  >`;
}

/**
 * Sets the parts between backticks as code.
 * @param {string} text
 */
const withCommands = (text) =>
  text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? html`<code>${shown(part)}</code>` : shown(part)));

/** @param {Problem} problem @param {boolean} withStep */
const item = (problem, withStep) =>
  html`<li class="row">
    ${sign(problem.severity)}
    <div class="grow">
      <h2>${shown(problem.title)}${problem.lock ? `, the first for ${age(problem.since_wall_ms)}` : ""}</h2>
      <small>${problem.lock ? shown(problem.detail) : withCommands(problem.detail)}</small>
    </div>
    <small>since ${moment(problem.since_wall_ms)}</small>${withStep ? nextStep(problem) : ""}
  </li>`;

/** @param {Problem[]} problems */
export const problemList = (problems, withSteps = true) =>
  problems.length
    ? html`<ul class="problems" aria-label="Problems">
        ${problems.map((problem) => item(problem, withSteps))}
      </ul>`
    : "";

/**
 * Returns the class for a lock whose queue is a problem.
 * @param {Named} lock @param {Overview} overview
 */
export const queueTone = (lock, { problems }) =>
  problems.some((problem) => problem.lock && lockId(problem.lock) === lockId(lock)) ? "warning" : "";
