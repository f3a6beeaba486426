// Describes a lease's last renewal, which never shows that the holder still lives. The
// cluster's clock stands still during an outage, so a renewal from before one looks recent until
// the holder renews again.

import { obstacle } from "./rights.js";
import { now, state } from "./state.js";

/** A member's clock lags up to a second between two log entries, and starts after the election. */
const CLOCK_LAG_MS = 1500;

/** The end of the last election or outage. A member hears of a new term's start a moment late. */
export const resumedAt = () => state.overview?.leader_since_wall_ms ?? now();

/**
 * - `late`: clients renew after a third of the lease, so this one has missed a renewal.
 * - `unknown`: no renewal can reach this member now.
 * - `unconfirmed`: the last renewal may be from before `resumedAt`.
 * @param {Lease} lease @param {number} aliveAt The time of another sign of life, such as a claim.
 * @returns {"renewed" | "late" | "unknown" | "unconfirmed"}
 */
export function standing({ renewed_ms_ago, ttl_ms }, aliveAt) {
  if (renewed_ms_ago > (ttl_ms * 2) / 3) return "late";
  if (obstacle()) return "unknown";
  const renewedAt = now() - renewed_ms_ago - CLOCK_LAG_MS;
  return Math.max(aliveAt, renewedAt) >= resumedAt() ? "renewed" : "unconfirmed";
}
