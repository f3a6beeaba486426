// Reads the members' record of keys, which outlasts compaction.

import { html } from "../lit/lit-html.js";
import { read, withQuery } from "../core/api.js";
import { clock } from "../core/format.js";
import { userId } from "../core/state.js";

/** Each request asks all members, so a refresh reuses an answer for this long. */
const REUSE_MS = 5000;
const VERSIONS = 20;

/** @type {Map<string, Changes>} */
const recent = new Map();

/**
 * @param {string} keys `key=…` or `prefix=…`, percent-encoded.
 * @param {Record<string, string | number | undefined>} params
 * @returns {Promise<Changes>}
 */
export async function readChanges(keys, params) {
  const path = withQuery(`/v1/browse/changes?stale&${keys}`, params);
  const id = `${path} ${userId()}`;
  const known = recent.get(id);
  if (known) return known;
  const answer = await read(path);
  recent.set(id, answer);
  setTimeout(() => recent.delete(id), REUSE_MS);
  return answer;
}

/**
 * Continues a key's versions with the recorded ones before them.
 * @param {KeyHistory} history @param {string} name @param {string} [until]
 * @returns {Promise<KeyHistory>}
 */
async function withRecord(history, name, until) {
  const record = await readChanges(`key=${name}`, { until_wall_ms: until, limit: VERSIONS });
  const oldest = history.versions.at(-1)?.mod_revision ?? history.revision + 1;
  const versions = [...history.versions, ...record.changes.filter((change) => change.mod_revision < oldest)];
  const [first] = versions;
  // The key is gone, although the record lacks its deletion.
  if (!history.versions.length && first && !first.deleted) {
    const unknown = { author: null, session: null, modified_wall_ms: 0, value_lost: false, version: 0 };
    versions.unshift({ ...first, ...unknown, deleted: true, mod_revision: first.mod_revision + 1 });
  }
  return { ...history, versions, more: record.next !== null, record };
}

/**
 * Reads a key's newest versions. If the chosen one is older, `until` says where to find it.
 * @param {Place} place
 */
export async function loadVersions({ name, params: { revision, until } }) {
  /** @type {KeyHistory} */
  const kept = await read(`/v1/kv/${name}?stale&history`, { limit: VERSIONS });
  const newest = kept.more ? kept : await withRecord(kept, name);
  const isListed = !revision || newest.versions.some((key) => String(key.mod_revision) === revision);
  return isListed || !until ? newest : withRecord(newest, name, until);
}

/** @param {Period} gap */
const period = ({ from_wall_ms: from, to_wall_ms: to }) =>
  from ? `from ${clock(from, true)} to ${clock(to, true)}` : `before ${clock(to, true)}`;

/**
 * Says what an answer may lack.
 * @param {Changes} record
 */
export function omissions({ gaps, partial, silent_members }) {
  const notes = [
    gaps.length ? `Changes may be missing ${new Intl.ListFormat("en-GB").format(gaps.map(period))}.` : "",
    ...silent_members.map((id) => `Node ${id} didn't answer, so its record is missing.`),
    partial ? "You may read only some of these keys." : "",
  ];
  return notes.map((note) => note && html`<p><small>${note}</small></p>`);
}
