package ringfence;

import java.time.Duration;

/** Chooses the pause between a candidate's terms, so that other candidates get their turn. */
final class Pauses {
  /** A shorter term has ended at once, probably because of the work. */
  static final Duration SHORT_TERM = Duration.ofMillis(500);

  /** After a term of this length, the pauses start again at their shortest. */
  private static final Duration STEADY_TERM = Duration.ofSeconds(10);

  private static final long PAUSE_MS_MIN = 100;
  private static final long FAILURE_PAUSE_MS_MIN = 500;
  private static final long FAILURE_PAUSE_MS_MAX = 5000;

  private long failurePauseMs;

  /** Treats an early loss as a failure, because a fence's stale token ends each term so. */
  Duration after(Duration term, boolean hasFailed) {
    if (!hasFailed && term.compareTo(SHORT_TERM) >= 0) {
      failurePauseMs = 0;
    } else if (failurePauseMs == 0 || term.compareTo(STEADY_TERM) >= 0) {
      failurePauseMs = FAILURE_PAUSE_MS_MIN;
    } else {
      failurePauseMs = Math.min(2 * failurePauseMs, FAILURE_PAUSE_MS_MAX);
    }
    return Duration.ofMillis(Math.max(failurePauseMs, PAUSE_MS_MIN));
  }
}
