package ringfence;

import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/**
 * Lets streams open a few at a time. A program may start thousands of watches at once, and all of
 * them break when a member stops. Writes and renewals must not wait behind them.
 */
final class Turnstile {
  /**
   * At most this many streams wait for their first answer. Opening them takes milliseconds, and
   * still opens a thousand streams a second over a round trip of 100 ms.
   */
  private static final int RESUMING_MAX = 128;

  private static final Duration SPREAD = Duration.ofMillis(100);

  private final ScheduledExecutorService timer;

  // Only the timer's thread uses these.
  private final Queue<Supplier<CompletableFuture<?>>> waiting = new ArrayDeque<>();
  private int resuming;

  Turnstile(ScheduledExecutorService timer) {
    this.timer = timer;
  }

  /** Returns a random pause, so that clients that failed together don't return together. */
  static Duration spread() {
    return Duration.ofNanos(ThreadLocalRandom.current().nextLong(SPREAD.toNanos()));
  }

  /** Runs the opening in its turn, which lasts until its future is done. It must not block. */
  void add(boolean isResuming, Supplier<CompletableFuture<?>> opening) {
    Runnable arrive =
        () -> {
          waiting.add(opening);
          admit();
        };
    timer.schedule(arrive, isResuming ? spread().toNanos() : 0, TimeUnit.NANOSECONDS);
  }

  private void admit() {
    while (resuming < RESUMING_MAX && !waiting.isEmpty()) {
      waiting.remove().get().whenComplete((value, error) -> timer.execute(this::leave));
      resuming++;
    }
  }

  private void leave() {
    resuming--;
    admit();
  }
}
