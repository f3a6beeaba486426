// The user's rights. They only decide which buttons appear: the server checks every request.

import { shown } from "./format.js";
import { state } from "./state.js";
import { leaderless } from "./verdict.js";

export const isAdmin = () => state.user?.may.admin ?? false;

/** @param {"read" | "write" | "lock"} right */
export const spans = (right) => state.user?.may[right] ?? [];

/**
 * Whether the key belongs to ZooKeeper's tree, where other clients can only delete.
 * @param {string} name
 */
export const isNode = (name) => Boolean(state.overview?.zookeeper_tree) && /^zk(\/|$)/.test(name);

/**
 * A node has an ACL that the page would get around, so it needs the right on all keys.
 * @param {string} name
 */
export const mayDelete = (name) => (isNode(name) ? hasEverywhere("write") : mayWrite(name));

/** @param {string} name */
export const mayWrite = (name) =>
  !isNode(name) &&
  spans("write").some(({ prefix, key, from, to }) => {
    if (prefix !== undefined) return name.startsWith(prefix);
    return from === undefined ? name === key : from <= name && (!to || name < to);
  });

/** @param {"read" | "write" | "lock"} right */
const hasEverywhere = (right) => !state.user || spans(right).some((span) => span.prefix === "");

export const seesAllKeys = () => hasEverywhere("read");
export const seesAllLocks = () => hasEverywhere("read") || hasEverywhere("lock");

/** Names the parts that a narrow role sees. Empty for a role that sees everything. */
export function scope() {
  if (seesAllKeys()) return "";
  const names = new Set(
    [...spans("read"), ...spans("lock")].map(
      ({ prefix, key, from, to }) =>
        shown(prefix ?? key ?? (from === undefined ? "binary names" : `${from} to ${to ?? "the end"}`)) || "all locks",
    ),
  );
  return `You see ${new Intl.ListFormat("en-GB").format(names) || "only the members, no locks or keys"}`;
}

/** Says why nothing can be changed now. Empty if writes work. */
export function obstacle() {
  if (state.lost) return "This member doesn't answer";
  return state.overview?.cluster.leader === null ? leaderless(state.overview) : "";
}
