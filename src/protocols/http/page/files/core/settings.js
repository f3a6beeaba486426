// Values that the browser keeps.

/** @param {"localStorage" | "sessionStorage"} storage @param {string} name */
export function setting(storage, name) {
  const key = `ringfence.${name}`;
  /** @param {(storage: Storage) => string | null | void} use */
  const attempt = (use) => {
    try {
      return use(window[storage]);
    } catch {
      // The browser blocks storage, so the value lasts only until the next reload.
      return null;
    }
  };
  let value = attempt((kept) => kept.getItem(key)) || "";
  return {
    get: () => value,
    /** @param {string} next */
    set(next) {
      value = next;
      attempt((kept) => (next ? kept.setItem(key, next) : kept.removeItem(key)));
    },
  };
}

/** Speech input can trigger single-letter shortcuts by accident (WCAG 2.1.4). */
export const lettersOff = setting("localStorage", "letters-off");
