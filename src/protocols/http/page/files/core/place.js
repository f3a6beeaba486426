// The URL's fragment, which holds the page, the name and all filters.

/** @returns {Place} */
export function here() {
  const [path = "", query = ""] = location.hash.replace(/^#\/?/, "").split(/\?(.*)/);
  const [part = "", ...name] = path.split("/");
  return {
    part,
    // The name goes into queries, too, where these signs have a meaning.
    name: name.join("%2F").replace(/[+&#]/g, encodeURIComponent),
    params: Object.fromEntries(new URLSearchParams(query)),
    encoded: Object.fromEntries(query.split("&").map((pair) => pair.split(/=(.*)/))),
  };
}

/** @param {Pick<Place, "part" | "name" | "encoded">} place */
export function href({ part, name, encoded }) {
  const query = Object.entries(encoded).flatMap(([key, value]) => (value ? `${key}=${value}` : []));
  return `#/${part}${name && "/"}${name}${query.length ? "?" : ""}${query.join("&")}`;
}

/**
 * Links to the first rows of this page with other filters. An empty value removes a filter.
 * @param {Record<string, string | number>} changes
 */
export function filtered(changes, place = here()) {
  /** @type {Params} */
  const encoded = { ...place.encoded, offset: "", after: "" };
  for (const [key, value] of Object.entries(changes)) encoded[key] = encodeURIComponent(value || "");
  return href({ ...place, encoded });
}

/** @param {string} base64 */
export const toBytes = (base64) => Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0));

/**
 * Percent-encodes a name.
 * @param {string | undefined} text
 */
export function encode(text, base64 = "") {
  if (text !== undefined) return encodeURIComponent(text);
  return [...toBytes(base64)].map((byte) => `%${byte.toString(16).padStart(2, "0")}`).join("");
}

/**
 * Decodes a name for display. Bytes that aren't UTF-8 become U+FFFD.
 * @param {string} encoded
 */
export const decode = (encoded) => new URLSearchParams(`name=${encoded}`).get("name") ?? "";

/** @param {Named} lock */
export const lockId = (lock) => encode(lock.name, lock.name_base64);
/** @param {Keyed} key */
export const keyId = (key) => encode(key.key, key.key_base64);
