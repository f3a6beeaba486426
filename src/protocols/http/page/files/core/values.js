// Lays out a key's value as lines, and compares versions. The layout never hides a change.

import { shown, size } from "./format.js";
import { origins } from "./lines.js";

/** @typedef {Pick<Key, "value" | "value_base64" | "deleted" | "value_lost">} Content */
/** @typedef {{text: string, kind: "same" | "added" | "removed"}} Line */

const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^"{}[\],:]+|"/g;
const SUMMARY_MAX = 80;

/** @param {Content} key */
const textOf = (key) => key.value ?? `base64:${key.value_base64}`;

/** @param {string} text */
function isJson(text) {
  try {
    return typeof JSON.parse(text) === "object";
  } catch {
    return false;
  }
}

/** @param {string} text */
const isOneLine = (text) => !text.trim().includes("\n");

/**
 * Indents JSON token by token, because parsing it would round large numbers. Each line also has
 * the characters that it was made from.
 * @param {string} json
 */
function indent(json) {
  let line = { source: "", text: "" };
  const lines = [line];
  let depth = 0;
  const newline = () => lines.push((line = { source: "", text: "  ".repeat(Math.max(0, Math.min(depth, 16))) }));
  for (const [token] of json.matchAll(JSON_TOKEN)) {
    const closes = token === "}" || token === "]";
    const opens = token === "{" || token === "[";
    depth += Number(opens) - Number(closes);
    if (closes) newline();
    line.source += token;
    line.text += token === ":" ? ": " : token.trim();
    if (opens || token === ",") newline();
  }
  return lines;
}

/** @param {string} text */
const split = (text) => text.split("\n").map((source) => ({ source, text: source.replace(/\r$/, "") }));

/**
 * The lines of a version, and among them those that it removed.
 * @param {Content} key @param {Content} [before]
 * @returns {Line[]}
 */
export function compare(key, before) {
  const texts = [textOf(key), textOf(before && !before.deleted ? before : key)];
  const areJson = texts.map(isJson);
  const hasJson = areJson.includes(true);
  const [own = [], old = []] = texts.map((text) => (hasJson && isOneLine(text) ? indent(text) : split(text)));
  // In valid JSON, a line's comma only says that another line follows.
  /** @param {{source: string}} line */
  const essence = ({ source }) => (areJson.includes(false) ? source : source.replace(/,(?=\r?$)/, ""));
  const found = origins(old.map(essence), own.map(essence));
  /** @type {Line[]} */
  const lines = [];
  let next = 0;
  let written = 0;
  // Each shared line ends a run of changes, and so does the value's end.
  for (const [index, origin] of [...found, old.length].entries()) {
    if (origin === undefined) continue;
    for (const { text } of old.slice(next, origin)) lines.push({ text, kind: "removed" });
    for (const { text } of own.slice(written, index)) lines.push({ text, kind: "added" });
    if (own[index]) lines.push({ text: own[index].text, kind: "same" });
    next = origin + 1;
    written = index + 1;
  }
  return lines;
}

/**
 * Summarises a version's change in a few words.
 * @param {Content} key @param {Content} [before]
 */
export function change(key, before) {
  if (key.deleted) return "deleted";
  if (key.value_lost) return "its value isn't on record";
  if (key.value === undefined) return `binary, ${size(atob(key.value_base64 ?? "").length)}`;
  if (!before || before.deleted) return shown(key.value.slice(0, SUMMARY_MAX).replace(/\s+/g, " ")) || "empty";
  if (key.value === before.value) return "the same value";
  if (key.value.replace(/\s/g, "") === before.value?.replace(/\s/g, "")) return "changed only blanks or line ends";
  const lines = compare(key, before);
  /** @param {Line["kind"]} wanted */
  const summary = (wanted) =>
    lines
      .filter(({ kind }) => kind === wanted)
      .slice(0, SUMMARY_MAX)
      .map(({ text }) =>
        text
          .trim()
          .replace(/,$/, "")
          .replace(/^"(.*?)":/, "$1:"),
      )
      .join(", ")
      .slice(0, SUMMARY_MAX)
      .replace(/\s+/g, " ");
  return shown(summary("added") || (summary("removed") ? `removed ${summary("removed")}` : "changed"));
}
