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
 * Lets streams resume a few at a time. When a member stops, all watches and observers break at
 * once. If they all reopened at once, renewals would wait behind them.
 */
final class Turnstile {
  /**
   * At most this many resuming streams wait for their first answer. Opening them takes
   * milliseconds, and still resumes a thousand streams a second over a round trip of 100 ms.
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
  void add(Supplier<CompletableFuture<?>> opening) {
    Runnable arrive =
        () -> {
          waiting.add(opening);
          admit();
        };
    timer.schedule(arrive, spread().toNanos(), TimeUnit.NANOSECONDS);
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
