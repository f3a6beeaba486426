// Figures, times and names as plain text.

import { now } from "./state.js";

export const number = new Intl.NumberFormat("en", { maximumFractionDigits: 0 }).format;

/** @param {number} value */
export const figure = (value) => (value < 10 && value % 1 ? value.toFixed(1) : number(value));

/** @param {number} count @param {string} noun */
export const counted = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(bytes || 1) / 10));
  return `${figure(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {number} whole @param {string} unit @param {number} rest @param {string} smaller */
const twoUnits = (whole, unit, rest, smaller) => (rest ? `${whole} ${unit} ${rest} ${smaller}` : `${whole} ${unit}`);

/**
 * A duration in its two largest units.
 * @param {number} ms
 */
export function duration(ms) {
  const seconds = Math.max(0, Math.round(ms / 1000));
  const [minutes, hours] = [Math.floor(seconds / 60), Math.floor(seconds / 3600)];
  if (minutes < 1) return `${seconds} s`;
  if (hours < 1) return twoUnits(minutes, "min", seconds % 60, "s");
  if (hours < 48) return twoUnits(hours, "h", minutes % 60, "min");
  return twoUnits(Math.floor(hours / 24), "days", hours % 24, "h");
}

/**
 * A duration that may be shorter than a second.
 * @param {number | null} ms
 */
export function precise(ms) {
  if (ms === null) return "–";
  return ms < 1000 ? `${figure(ms)} ms` : ms < 10_000 ? `${figure(ms / 1000)} s` : duration(ms);
}

/** @param {number | null} wall */
export const age = (wall) => (wall ? duration(now() - wall) : "");

const day = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" }).format;

/**
 * The local time, with the date once that is ambiguous.
 * @param {number} wall
 */
export function clock(wall, withSeconds = false) {
  const time = new Date(wall).toTimeString().slice(0, withSeconds ? 8 : 5);
  return now() - wall > 23 * 3600_000 ? `${day(wall)} ${time}` : time;
}

/** The zone of `clock`'s times today, such as `UTC+01:00`. */
export const zone = () => new Date().toTimeString().replace(/.*?GMT(...)(..).*/, "UTC$1:$2");

/** Characters that could hide or reorder other text, or end a line. */
const INVISIBLE = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** A letter or a mark of a script whose spelling needs joiners. */
const JOINING = `[${"Arab Syrc Nkoo Mong Deva Beng Guru Gujr Orya Taml Telu Knda Mlym Sinh"
  .split(" ")
  .map((script) => `\\p{scx=${script}}`)
  .join("")}](?<=[\\p{L}\\p{M}])`;

/** Invisible parts of a word or an emoji. Elsewhere these characters could disguise a name. */
const SPELLING = [
  `(?<=${JOINING})[\\u200c\\u200d](?=${JOINING})`,
  "(?<=\\p{ExtPict}[\\ufe0f\\p{EMod}]?)\\u200d(?=\\p{ExtPict})",
  // The flags of England, Scotland and Wales.
  "\\u{1f3f4}\\u{e0067}\\u{e0062}[\\u{e0061}-\\u{e007a}]{3}\\u{e007f}",
];

const SPELLING_OR_INVISIBLE = new RegExp(`(${SPELLING.join("|")})|${INVISIBLE.source}`, "gu");

/**
 * Users' text with invisible characters spelled out, or the base64 of bytes that aren't text.
 * @param {string | undefined} text
 */
export const shown = (text, base64 = "") =>
  text?.replace(SPELLING_OR_INVISIBLE, (odd, spelling) => spelling ?? `\\u{${odd.codePointAt(0)?.toString(16)}}`) ??
  `base64:${base64}`;

/** @param {Named} lock */
export const lockName = (lock) => shown(lock.name, lock.name_base64);
/** @param {Keyed} key */
export const keyName = (key) => shown(key.key, key.key_base64);
/** @param {Who} who */
export const program = (who) => shown(who.program) || `session ${who.session}`;
/** @param {Who} who */
export const programOnHost = (who) => program(who) + (who.host ? ` on ${shown(who.host)}` : "");

/**
 * Quotes a word for a shell. Invisible characters become escapes, which are safe to paste.
 * @param {string} word
 */
export function quoted(word) {
  if (/^[\w./:@%+=-]+$/.test(word)) return word;
  const escape = (/** @type {string} */ odd) => `'$'${encodeURIComponent(odd).replaceAll("%", "\\x")}''`;
  return `'${word.replaceAll("'", "'\\''").replace(INVISIBLE, escape)}'`;
}

/**
 * A `ringfence` command line. Operands that look like flags go after `--`.
 * @param {string} verb @param {string[]} operands @param {string[]} flags
 */
export function commandLine(verb, operands, flags = []) {
  const words = operands.some((word) => word.startsWith("-")) ? [...flags, "--", ...operands] : [...operands, ...flags];
  return `ringfence ${verb} ${words.map(quoted).join(" ")}`;
}
