// Maps a URL to its page.

import { isApart } from "../core/verdict.js";
import * as apart from "../pages/apart.js";
import * as callers from "../pages/callers.js";
import * as changes from "../pages/changes.js";
import * as cluster from "../pages/cluster.js";
import * as events from "../pages/events.js";
import * as history from "../pages/history.js";
import * as keys from "../pages/keys.js";
import * as lock from "../pages/lock.js";
import * as locks from "../pages/locks.js";
import * as home from "../pages/overview.js";
import * as runs from "../pages/runs.js";
import * as session from "../pages/session.js";
import * as sessions from "../pages/sessions.js";
import * as start from "../pages/start.js";

/** @param {Place} place @param {Overview} overview @returns {Page} */
export function pageAt({ part, name }, overview) {
  if (isApart(overview)) return apart;
  const pages = {
    locks: name ? lock : locks,
    sessions: name ? session : sessions,
    keys,
    changes,
    runs,
    callers,
    cluster,
    events,
    history,
  };
  return new Map(Object.entries(pages)).get(part) ?? (start.applies(overview) ? start : home);
}
