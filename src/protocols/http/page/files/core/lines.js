// Finds the lines that two texts share.

import { diffArrays } from "../diff/diff/array.js";

/**
 * A diff's time grows with the square of its edits. Beyond this many, all between the first and the
 * last difference counts as changed. A line that only one side has costs nothing.
 */
const EDITS_MAX = 2000;

const LINE_END = /\r\n|\r|\n/g;

/** @param {string[]} lines @param {string[]} others */
function countOwn(lines, others) {
  const known = new Set(others);
  return lines.filter((line) => !known.has(line)).length;
}

/**
 * For each line of `now`, finds the index of the same line in `before`. A new line has none.
 * @param {string[]} before @param {string[]} now
 * @returns {(number | undefined)[]}
 */
export function origins(before, now) {
  const [start, end] = sharedEnds(before, now);
  const old = before.slice(start, before.length - end);
  const fresh = now.slice(start, now.length - end);
  const maxEditLength = EDITS_MAX + countOwn(old, fresh) + countOwn(fresh, old);
  let next = start;
  const middle = diffArrays(old, fresh, { maxEditLength })?.flatMap(({ added, removed, value }) => {
    if (added) return value.map(() => undefined);
    const indexes = value.map(() => next++);
    return removed ? [] : indexes;
  });
  return now.map((_, index) => {
    if (index < start) return index;
    return index < now.length - end ? middle?.[index - start] : index + before.length - now.length;
  });
}

/**
 * Counts the items that two lists share at their start, and then at their end.
 * @param {string[]} one @param {string[]} other
 * @returns {[number, number]}
 */
export function sharedEnds(one, other) {
  const most = Math.min(one.length, other.length);
  let start = 0;
  while (start < most && one[start] === other[start]) start++;
  let end = 0;
  while (start + end < most && one.at(-1 - end) === other.at(-1 - end)) end++;
  return [start, end];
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
