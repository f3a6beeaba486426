// Finds sagas and reads their records, which docs/patterns/sagas.md describes, through /v1/kv.

import { Refused, ask, hasStatus, read, token } from "../core/api.js";
import { spans } from "../core/rights.js";
import { now } from "../core/state.js";

/**
 * @typedef {{saga: string, id: string, state: string, version: number, steps: string[], at: number,
 *   stuck: string, error: string, failures: number, refused: string, why: string, since: number,
 *   key: string, asked: string, waitsFor: string, until: number, signals: string[],
 *   signalled: string[], history: Entry[], forgotten: number, awaits: boolean}} Run
 * @typedef {{ms: number, step: string, undo: boolean, event: string, why: string,
 *   repeats: number}} Entry
 */

const MARK = "~saga/";
/** The largest page of the API. */
const PAGE = 1000;
const SHARES = 64;
/** Pages that one refresh reads of a list, so that a large store can't stall the page. */
const PAGES_MAX = 5;
/** A finished search is repeated after this long for each page that it took. */
const REST_MS = 1500;

/**
 * The cluster has no list of sagas, so the page searches names for the mark. The locks quickly give
 * the sagas that have workers; the keys give the others. A search continues over several refreshes.
 */
class Search {
  /** @type {Set<string>} */
  names = new Set();
  pages = 0;
  restsUntil = 0;

  /** @param {string} first The path of the first page. */
  constructor(first) {
    this.first = this.next = first;
  }

  async advance() {
    for (let left = PAGES_MAX; left > 0 && Date.now() >= this.restsUntil; left--) {
      const page = await ask("GET", this.next);
      /** @type {string[]} */
      const names = (page.keys ?? page.locks).map((/** @type {any} */ item) => item.key ?? item.name ?? "");
      for (const name of names) if (name.indexOf(MARK) > 0) this.names.add(name.slice(0, name.indexOf(MARK)));
      // Jumps over the rest of a pattern's records: "0" is the character after "/".
      const pattern = /^[^~]*~\w+(?=\/)/.exec(names.at(-1) ?? "")?.[0];
      this.pages++;
      if (page.next) this.next = pattern ? `${this.first}&after=${encodeURIComponent(`${pattern}0`)}` : page.next;
      else [this.next, this.restsUntil, this.pages] = [this.first, Date.now() + this.pages * REST_MS, 0];
    }
  }
}

let current = { id: "", searches: /** @type {Search[]} */ ([]) };

/**
 * Returns the sagas found so far whose names begin with the prefix, in the order of their keys.
 * @param {string} prefix
 */
export async function findSagas(prefix) {
  // A narrow role searches only the folders that it may read.
  const readable = spans("read").flatMap((span) => span.prefix ?? []);
  const below = readable.filter((folder) => folder.startsWith(prefix));
  const roots = !below.length || readable.some((folder) => prefix.startsWith(folder)) ? [prefix] : below;
  const id = JSON.stringify([token.get(), roots]);
  if (current.id !== id) {
    const queries = roots.map((root) => `stale&limit=${PAGE}${root && `&prefix=${encodeURIComponent(root)}`}`);
    current = {
      id,
      searches: queries.flatMap((query) => [new Search(`/v1/kv?keys_only&${query}`), new Search(`/v1/locks?${query}`)]),
    };
  }
  const { searches } = current;
  try {
    await Promise.all(searches.map((search) => search.advance()));
  } catch (error) {
    // A narrow role may read the records of this one saga, and nothing beside them.
    if (prefix && hasStatus(error, 403)) return { names: [prefix], searching: false };
    throw error;
  }
  const names = [...new Set(searches.flatMap((search) => [...search.names]))];
  return {
    names: names.sort((a, b) => (a + MARK < b + MARK ? -1 : 1)),
    searching: searches.some((search) => !search.restsUntil),
  };
}

/** @param {string} prefix @param {Record<string, string | number>} params @param {number} pages */
async function list(prefix, params = {}, pages = 1) {
  let page = await read("/v1/kv?stale", { prefix, limit: PAGE, ...params });
  /** @type {Key[]} */
  const keys = page.keys;
  for (let left = pages - 1; left > 0 && page.next; left--) {
    page = await ask("GET", page.next);
    keys.push(...page.keys);
  }
  return { keys, more: Boolean(page.next) };
}

/** @param {Key} key @returns {any} */
function parse(key) {
  try {
    return JSON.parse(key.value ?? "") ?? {};
  } catch {
    return {};
  }
}

/** @param {unknown} value */
const text = (value) => (typeof value === "string" ? value : "");
/** @param {unknown} value */
const count = (value) => (typeof value === "number" ? value : 0);
/** @param {unknown} value @returns {any[]} */
const items = (value) => (Array.isArray(value) ? value.slice(0, 200) : []);
/** @param {unknown} value Zero unless it is a time that a date can hold. */
const time = (value) => new Date(count(value)).getTime() || 0;

/** @param {any} entry @returns {Entry} */
const toEntry = (entry) => ({
  ms: time(entry?.ms),
  step: text(entry?.step),
  undo: entry?.undo === true,
  event: text(entry?.event),
  why: text(entry?.why),
  repeats: count(entry?.repeats),
});

/**
 * Any client with the right may write these keys, so no field is trusted to have its type.
 * @param {string} saga @param {Key} key @param {any} record
 * @returns {Run}
 */
function toRun(saga, key, record = parse(key)) {
  const isReadable = Array.isArray(record.steps);
  return {
    saga,
    key: key.key ?? "",
    id: key.key?.slice(saga.length + MARK.length).replace(/^(run\/\d+|new|done)\//, "") ?? "(not UTF-8)",
    state: text(record.outcome ?? record.state),
    version: count(record.version),
    steps: isReadable ? record.steps.slice(0, 64).map(text) : [],
    at: count(record.at),
    stuck: isReadable ? text(record.stuck) : "record",
    error: isReadable ? text(record.error) : "The record is unreadable",
    failures: count(record.failures),
    refused: text((record.refused ?? record).step),
    why: text((record.refused ?? record).why),
    since: (!record.outcome && time(record.started_ms)) || key.modified_wall_ms,
    asked: "",
    waitsFor: text(record.wait?.for),
    until: time(record.wait?.until_ms),
    signals: items(record.signals).map(text),
    signalled: [],
    history: items(record.history).map(toEntry),
    forgotten: count(record.forgotten),
    awaits: record.awaits === true,
  };
}

/**
 * Reads the records of open runs. If there are too many, it looks for the id in each share.
 * @param {string} base @param {string} id
 */
async function records(base, id) {
  const all = await list(`${base}run/`, {}, PAGES_MAX);
  if (!all.more || !id) return all;
  const shares = Array.from({ length: SHARES }, (_, share) => String(share).padStart(2, "0"));
  const found = await Promise.all(shares.map((share) => list(`${base}run/${share}/${id}`, { limit: 20 })));
  return { keys: found.flatMap(({ keys }) => keys), more: found.some(({ more }) => more) };
}

/** @param {Run} run */
const needsWorker = (run) =>
  !run.waitsFor || (run.until > 0 && run.until <= now()) || run.signalled.includes(run.steps[run.at] ?? "");

/**
 * Reads the runs of a saga that have not ended, and whose ids begin with `id`.
 * @param {string} saga @param {string} id
 */
export async function openRuns(saga, id) {
  const base = saga + MARK;
  const [waiting, taken, asks, signals, claims] = await Promise.all([
    list(`${base}new/${id}`, { keys_only: "true" }),
    records(base, id),
    list(`${base}ask/${id}`),
    list(`${base}signal/${id}`, { keys_only: "true" }),
    list(`${base}v`, { keys_only: "true" }, PAGES_MAX),
  ]);
  const versions = new Set(claims.keys.flatMap(({ key }) => /\/v(\d+)~shards\/members\//.exec(key ?? "")?.[1] ?? []));
  const finishing = new Set(claims.keys.flatMap(({ key }) => /~finishing\/([^/]+)\//.exec(key ?? "")?.[1] ?? []));
  const asked = new Map(asks.keys.map((key) => [key.key, text(parse(key).do)]));
  const stored = new Set(signals.keys.map(({ key }) => key));
  const runs = taken.keys.map((key) => toRun(saga, key)).filter((run) => run.id.startsWith(id));
  for (const run of runs) {
    run.asked = asked.get(`${base}ask/${run.id}`) ?? "";
    run.signalled = run.signals.filter((step) => stored.has(signalKey(run, step)));
    if (run.stuck === "record" || versions.has(String(run.version))) continue;
    // A worker that stops is still finishing this run's call.
    if (finishing.has(run.id)) continue;
    Object.assign(run, { failures: 0, error: `No living worker knows version ${run.version}` });
    if (needsWorker(run)) run.stuck = "version";
  }
  const ids = new Set(runs.map((run) => run.id));
  const record = { state: "waiting", steps: [], error: versions.size ? "" : "This saga has no living worker" };
  runs.push(...waiting.keys.map((key) => toRun(saga, key, record)).filter((run) => !ids.has(run.id)));
  return { runs, more: taken.more || waiting.more };
}

/**
 * Reads the next `limit` runs with this outcome, in the order of their keys.
 * @param {string[]} sagas
 * @param {{id: string, outcome: string, after: string, limit: number}} wanted
 */
export async function endedRuns(sagas, { id, outcome, after, limit }) {
  /** @type {Run[]} */
  const runs = [];
  for (const saga of sagas) {
    const { keys, more } = await list(`${saga}${MARK}done/${id}`, { after });
    runs.push(...keys.map((key) => toRun(saga, key)).filter((run) => run.state === outcome));
    if (runs.length > limit) return { runs: runs.slice(0, limit), next: runs[limit - 1]?.key ?? "" };
    if (more) return { runs, next: keys.at(-1)?.key ?? "" };
  }
  return { runs, next: "" };
}

/** @param {Run} run */
export const requestKey = (run) => `${run.saga}${MARK}ask/${run.id}`;

/** @param {Run} run @param {string} step */
export const signalKey = (run, step) => `${run.saga}${MARK}signal/${run.id}/${step}`;

/** @param {Run} run @param {string} step @param {string} data */
export const signal = (run, step, data) =>
  ask("POST", `/v1/signals/${encodeURIComponent(`${run.saga}/${run.id}/${step}`)}`, data);

/** The requests, from the weakest to the strongest. A request never replaces a stronger one. */
const VERBS = ["retry", "skip", "undo"];

/**
 * Asks a run's worker to act, if the run is still where the page shows it. Fails with status 409 if
 * an earlier request must stay.
 * @param {Run} run @param {"retry" | "skip" | "undo"} verb
 * @param {boolean} anywhere Whether the request also applies if the run has moved on.
 */
export async function request(run, verb, anywhere = false) {
  const key = requestKey(run);
  const stuck = Boolean(run.stuck) && run.stuck !== "version";
  const seen = anywhere ? {} : { at: run.at, state: run.state, awaits: run.awaits, stuck };
  for (;;) {
    /** @type {Key | undefined} */
    const first = (await read("/v1/kv", { prefix: key, limit: 1 })).keys[0];
    const stored = first?.key === key ? first : undefined;
    const earlier = stored ? parse(stored) : {};
    if (VERBS.indexOf(earlier.do) > VERBS.indexOf(verb))
      throw new Refused(409, `An earlier request to ${earlier.do} waits for a worker`);
    if (earlier.do === "undo" && !anywhere) return;
    /** @type {Record<string, string>} */
    const unchanged = stored ? { "If-Match": `"${stored.mod_revision}"` } : { "If-None-Match": "*" };
    try {
      await ask("PUT", `/v1/kv/${encodeURIComponent(key)}`, JSON.stringify({ do: verb, ...seen }), unchanged);
      return;
    } catch (error) {
      if (!hasStatus(error, 412)) throw error;
    }
  }
}
