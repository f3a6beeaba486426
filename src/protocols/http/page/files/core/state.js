// The state that all parts of the page share. Parts request work from main.js through events.

export const state = {
  /** @type {Overview | undefined} */
  overview: undefined,
  /** @type {User | undefined} */
  user: undefined,
  /** The browser's time of the member's last answer. */
  answeredAt: 0,
  /** The member has stopped answering. */
  lost: false,
  /**
   * The result of the last action, and the `userId` that may see it.
   * @type {{text: string, wall: number, owner: string | undefined} | undefined}
   */
  notice: undefined,
  /** Counts the loads that the user caused. Only these may move rows under the pointer. */
  visit: 0,
};

/** The member's time. It stands still while the member is lost. */
export const now = () => state.overview?.taken_wall_ms ?? Date.now();

/** Tells apart the users of this tab. It is empty for an anonymous one. */
export const userId = () =>
  state.user && (state.user.machine ? "machine" : state.user.principal && `user ${state.user.principal}`);

export const redraw = () => void dispatchEvent(new Event("redraw"));
export const reload = () => void dispatchEvent(new Event("reload"));

/** @param {string} selector @param {ParentNode} within @returns {HTMLElement | null} */
export const element = (selector, within = document) => within.querySelector(selector);
