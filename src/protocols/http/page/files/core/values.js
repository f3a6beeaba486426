// Lays out a key's value as lines, and compares versions.

import { diffArrays } from "../diff/diff/array.js";
import { shown, size } from "./format.js";

/** The page lays out this many characters of a value. */
export const LENGTH_MAX = 20_000;
/**
 * A diff's time grows with the square of the added and removed lines. Beyond this many, the page
 * compares the lines by their numbers.
 */
const EDITS_MAX = 400;

const LINE_END = /\r\n|\r|\n/g;

/** @param {string} text */
function isJson(text) {
  try {
    return typeof JSON.parse(text) === "object";
  } catch {
    return false;
  }
}

/**
 * Indents JSON token by token, because parsing it would round large numbers.
 * @param {string} json
 */
function indent(json) {
  let depth = 0;
  const newline = () => `\n${"  ".repeat(Math.min(depth, 16))}`;
  return json.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") {
      depth++;
      return token + newline();
    }
    if (token === "}" || token === "]") {
      depth--;
      return newline() + token;
    }
    return token === "," ? token + newline() : token === ":" ? ": " : token.trim();
  });
}

/** @param {Key} key */
function lines(key) {
  const text = (key.value ?? `base64:${key.value_base64}`).slice(0, LENGTH_MAX);
  return (isJson(text) ? indent(text) : text).split(/\r?\n/).map((line) => shown(line.replaceAll("\t", "  ")));
}

/** @param {string} line */
const bare = (line) => line.replace(/,$/, "");

/**
 * For each line of `now`, finds the index of the same line in `before`. A new line has none.
 * @param {string[]} before @param {string[]} now
 * @returns {(number | undefined)[]}
 */
function origins(before, now) {
  const parts = diffArrays(before, now, { maxEditLength: EDITS_MAX });
  if (!parts) return now.map((line, index) => (line === before[index] ? index : undefined));
  let next = 0;
  return parts.flatMap(({ added, removed, value }) => {
    if (added) return value.map(() => undefined);
    const indexes = value.map(() => next++);
    return removed ? [] : indexes;
  });
}

/**
 * The lines of a version. A line is new if the other version lacks it in that place.
 * @param {Key} key @param {Key} [other]
 */
export function compare(key, other) {
  const own = lines(key);
  const found = origins((other && !other.deleted ? lines(other) : own).map(bare), own.map(bare));
  return own.map((text, index) => ({ text, isNew: found[index] === undefined }));
}

/**
 * Summarises a version's change in a few words.
 * @param {Key} key @param {Key} [before]
 */
export function change(key, before) {
  if (key.deleted) return "deleted";
  if (key.value === undefined) return `binary, ${size(atob(key.value_base64 ?? "").length)}`;
  if (!before || before.deleted) return shown(key.value.slice(0, 80).replace(/\s+/g, " ")) || "empty";
  if (key.value === before.value) return "the same value";
  /** @param {Key} one @param {Key} other */
  const onlyIn = (one, other) =>
    compare(one, other)
      .filter((line) => line.isNew)
      .map((line) =>
        bare(line.text)
          .trim()
          .replace(/^"(.*?)":/, "$1:"),
      )
      .join(", ")
      .slice(0, 80);
  const removed = onlyIn(before, key);
  return onlyIn(key, before) || (removed ? `removed ${removed}` : "changed");
}

/**
 * A text area turns every line end into `\n`. This gives each unchanged line its former end, and
 * the other lines the value's first.
 * @param {string} edited @param {string} original
 */
export function withLineEnds(edited, original) {
  const ends = original.match(LINE_END) ?? [];
  const typed = edited.split(LINE_END);
  const found = origins(original.split(LINE_END), typed);
  /** @param {number} index */
  const endOf = (index) => ends[found[index] ?? 0] ?? ends[0] ?? "\n";
  return typed.map((line, index) => (index < typed.length - 1 ? line + endOf(index) : line)).join("");
}
