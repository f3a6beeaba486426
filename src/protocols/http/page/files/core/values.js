// Lays out a key's value as lines, and compares versions.

import { shown, size } from "./format.js";

/** The page lays out this many characters of a value. */
export const LENGTH_MAX = 20_000;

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
 * The lines of a version. A line is new if the other version lacks it.
 * @param {Key} key @param {Key} [other]
 */
export function compare(key, other) {
  /** @type {Map<string, number>} */
  const unmatched = new Map();
  for (const line of lines(other && !other.deleted ? other : key).map(bare))
    unmatched.set(line, (unmatched.get(line) ?? 0) + 1);
  return lines(key).map((text) => {
    const left = unmatched.get(bare(text)) ?? 0;
    unmatched.set(bare(text), left - 1);
    return { text, isNew: left <= 0 };
  });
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
