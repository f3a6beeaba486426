// The cluster's state in a sentence.

import { age, clock, shown } from "./format.js";
import { state } from "./state.js";

/** @param {Overview} overview */
export const ownMember = ({ cluster }) => cluster.members.find(({ id }) => id === cluster.answered_by);

/**
 * Whether the answering member waits with an empty disk, is quarantined, or was removed.
 * @param {Overview} overview
 */
export const isApart = (overview) => Boolean(ownMember(overview)?.waits_for || ownMember(overview)?.removed);

/**
 * Says why the answering member has no leader.
 * @param {Overview} overview
 */
export function leaderless({ cluster, problems }) {
  if (cluster.members.some(({ leader }) => leader)) return `Node ${cluster.answered_by} is cut off from the leader`;
  const alone = problems.find(({ kind }) => kind === "cut_off");
  return alone ? shown(alone.title) : "Writes are stopped: nobody leads";
}

/** @param {Overview} overview */
function quorum({ cluster }) {
  const voters = cluster.members.filter((member) => member.voter);
  const needed = Math.floor(voters.length / 2) + 1;
  const agreeing = voters.filter(({ alarms }) => !alarms?.some(({ kind }) => kind === "differs"));
  const working = agreeing.filter((member) => member.reachable && !member.waits_for && !member.disk_full).length;
  return { needed, spare: working - needed, complete: working === voters.length };
}

/**
 * Says how many members may fail before writes stop.
 * @param {Overview} overview
 */
export function safety(overview) {
  const { spare, complete } = quorum(overview);
  if (overview.cluster.leader === null) return leaderless(overview);
  if (spare < 0) return "Writes are stopped: too few members work";
  if (spare === 0) return complete ? "One failure stops all writes" : "One more failure stops all writes";
  if (overview.cluster.members.some(({ links }) => links?.some((link) => link.drops_large))) {
    return "One failure may stop large writes";
  }
  return spare === 1 ? "Safe if one member fails" : `Safe if ${spare} members fail`;
}

/**
 * Adds `safety` as a sentence, unless the verdict says the same.
 * @param {string} text @param {Overview} overview
 */
export const withSafety = (text, overview) =>
  state.lost || verdict(overview) === safety(overview) ? text : `${text} ${safety(overview)}.`;

/**
 * Names the worst problem.
 * @param {Overview} overview
 */
export function verdict(overview) {
  const { spare, complete } = quorum(overview);
  const alarm = overview.problems.find(({ kind, severity }) => kind === "alarm" && severity === "critical");
  if (alarm && overview.cluster.leader !== null) return dated(shown(alarm.title), overview);
  if (overview.cluster.leader === null || (spare <= 0 && !complete)) return dated(safety(overview), overview);
  const worst = overview.problems.find((problem) => problem.severity !== "notice");
  if (worst) return dated(shown(worst.title), overview);
  return state.lost ? `Everything worked at ${clock(overview.taken_wall_ms, true)}` : "Everything works";
}

/**
 * Adds the time to a statement that may no longer hold.
 * @param {string} statement @param {Overview} overview
 */
export const dated = (statement, overview) =>
  state.lost ? `At ${clock(overview.taken_wall_ms, true)}: ${statement}` : statement;

/** @param {Overview} overview */
export function membersUp(overview, withQuorum = !quorum(overview).complete) {
  const { members, leader } = overview.cluster;
  if (!members.length) return "This member belongs to no cluster yet.";
  const up = members.filter((member) => member.reachable && !member.waits_for && !member.removed).length;
  const share = members.length === 1 ? "The only member" : `${up} of ${members.length} members`;
  if (state.lost) return `${share} ${up === 1 ? "was" : "were"} up, and ${leader ? `node ${leader}` : "nobody"} led.`;
  const need = withQuorum && members.length > 1 ? `, and writes need ${quorum(overview).needed}` : "";
  const elsewhere = leader ? undefined : members.find((member) => member.leader)?.leader;
  if (elsewhere) return `${share} ${up === 1 ? "is" : "are"} up${need}. Node ${elsewhere} leads.`;
  if (!leader && overview.problems.some(({ kind }) => kind === "cut_off")) return "The others may still serve.";
  const led = age(leader ? overview.leader_since_wall_ms : overview.led_wall_ms);
  return `${share} ${up === 1 ? "is" : "are"} up${need}. ${leader ? `Node ${leader}` : "Nobody"} ${led ? `has led for ${led}` : "leads"}.`;
}
