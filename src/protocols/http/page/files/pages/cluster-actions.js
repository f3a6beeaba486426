// Moves the leadership, and explains how to add a member.

import { html } from "../lit/lit-html.js";
import { ask, withQuery } from "../core/api.js";
import { state } from "../core/state.js";
import { reasonField } from "../ui/action.js";
import { command } from "../ui/copy.js";
import { explain } from "../ui/dialog.js";

/** @param {number} node */
function priorityHint(node) {
  const { nodes = [], cluster } = state.overview ?? {};
  const own = nodes.find(({ id }) => id === node)?.leader_priority ?? Infinity;
  const voters = nodes.filter(({ id }) => cluster?.members.some((member) => member.id === id && member.voter));
  const preferred = voters.filter(({ leader_priority }) => (leader_priority ?? 0) > own).map(({ id }) => `node ${id}`);
  if (!preferred.length) return "";
  return html`<p class="warning">
    This won't last. Node ${node} will hand over to ${preferred.join(" or ")}, whose <code>leader_priority</code> is
    higher.
  </p>`;
}

/** @param {number} node @returns {Action} */
export const makeLeader = (node) => ({
  title: `Make node ${node} the leader?`,
  body: html`<p>The leader hands over. Writes pause briefly, and no session, lock or watch is lost.</p>
    ${priorityHint(node)} ${reasonField()}`,
  verb: "Hand over",
  command: () => `ringfence cluster transfer-leader ${node}`,
  async send({ reason }) {
    const { leader } = await ask("POST", withQuery("/v1/cluster/leader", { node, reason }));
    return `Handed over. Node ${leader} leads now`;
  },
});

/** @param {Member[]} members */
export function explainAdding(members) {
  const id = Math.max(0, ...members.map((member) => member.id)) + 1;
  explain(
    "Add a member",
    html`<p>
        Choose an id that this cluster has never had. On the new machine, start <code>ringfenced</code> with
        <code>node_id = ${id}</code>, <code>join = true</code> and no members. Then add it as a learner:
      </p>
      ${command(`ringfence cluster add ${id} --client HOST:7601 --peer HOST:7611`)}
      <p>Once it has caught up, let it vote. End with an odd number of voters.</p>
      ${command(`ringfence cluster promote ${id}`)}`,
  );
}
