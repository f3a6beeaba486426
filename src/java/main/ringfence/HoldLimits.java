package ringfence;

import java.time.Duration;

/** The longest hold, and the longest time without progress. */
record HoldLimits(Duration maxHold, Duration maxIdle) {
  static final HoldLimits NONE = new HoldLimits(Limit.FOREVER, Limit.FOREVER);
}
