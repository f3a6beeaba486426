// Stands in for every page on a member that has no data to show: it says why, and links to the others.

import { html } from "../lit/lit-html.js";
import { ownMember } from "../core/verdict.js";
import { ring } from "../ui/icons.js";
import { problemList } from "../ui/problems.js";
import { heading, section } from "../ui/text.js";

export const load = () => Promise.resolve(null);

/** @param {Overview} overview */
function title(overview) {
  const own = ownMember(overview);
  if (own?.removed) return "was removed from the cluster";
  if (own?.alarms?.some(({ kind }) => kind === "quarantined")) return "is quarantined";
  return overview.problems.some(({ kind }) => kind === "majority_lost") ? "has lost its data" : "doesn't take part yet";
}

/** @param {null} _ @param {Place} __ @param {Overview} overview */
export function view(_, __, overview) {
  const { cluster, nodes, problems } = overview;
  const others = nodes.filter(({ id, page }) => page && id !== cluster.answered_by);
  const links = others.map(
    ({ id, page, state }) =>
      html`<a class="button" href="${page}${location.hash}"
        >Node ${id}${state === "down" || state === "stopped" ? `, ${state}` : ""}</a
      >`,
  );
  return [
    heading(`Node ${cluster.answered_by} ${title(overview)}`, {
      logo: ring(nodes),
      detail: "It shows no locks, sessions or keys.",
    }),
    problemList(problems, false),
    section(
      "The other members",
      "",
      others.length
        ? html`<p class="row">${links}</p>`
        : html`<p class="quiet">Its settings name none. It learns of them once the leader has added it.</p>`,
    ),
  ];
}
