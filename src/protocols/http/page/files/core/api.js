// Requests to the member that served the page.

import { setting } from "./settings.js";

/** A member that is silent for this long counts as lost. */
const TIMEOUT_MS = 8000;

/** The login. It survives a reload, and ends with the tab. */
export const token = setting("sessionStorage", "token");

/** The member answered with an error. Any other error of a request means that it didn't answer. */
export class Refused extends Error {
  /** @param {number} status @param {string} detail */
  constructor(status, detail, reason = "") {
    super(detail);
    this.status = status;
    this.reason = reason;
  }
}

/** A write may have happened, or may still happen. */
export class Unknown extends Error {
  /**
   * @param {string} message
   * @param {() => Promise<string | false | undefined>} [check] Reads the outcome: the report of a
   *   success, false once the write can't succeed, or nothing while the doubt remains.
   */
  constructor(message, check) {
    super(message);
    this.check = check;
  }
}

/**
 * Whether a request that failed so has changed nothing. With 499 and 500, the member doesn't know.
 * @param {unknown} error
 */
export const hadNoEffect = (error) => error instanceof Refused && !hasStatus(error, 499, 500);

/** @param {unknown} error @param {number[]} statuses */
export const hasStatus = (error, ...statuses) => error instanceof Refused && statuses.includes(error.status);

/**
 * Sends a request, and returns the JSON of the answer.
 * @param {string} method @param {string} path
 * @param {BodyInit} [body] @param {Record<string, string>} [headers]
 * @returns {Promise<any>}
 */
export async function ask(method, path, body, headers) {
  if (/^[^?]*\/\.\.?(\?|$)/.test(path)) throw new Refused(400, "A browser can't address the names . and ..");
  const response = await fetch(path, {
    method,
    body,
    headers: { Accept: "application/json", ...(token.get() && { Authorization: `Bearer ${token.get()}` }), ...headers },
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  if (response.ok) return response.json();
  const { detail, reason } = await response.json().catch(() => ({}));
  const status = `${response.status} ${response.statusText}`;
  // A 5xx without details comes from a proxy that has lost the member.
  throw !detail && response.status >= 500 ? new Error(status) : new Refused(response.status, detail ?? status, reason);
}

/**
 * Appends the parameters that aren't empty.
 * @param {string} path @param {Record<string, string | number | undefined>} params
 */
export function withQuery(path, params) {
  for (const [name, value] of Object.entries(params))
    if (value) path += `${path.includes("?") ? "&" : "?"}${name}=${encodeURIComponent(value)}`;
  return path;
}

/** @param {string} path @param {Record<string, string | number | undefined>} params */
export const read = (path, params = {}) => ask("GET", withQuery(path, params));
