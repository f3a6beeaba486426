package ringfence;

import java.time.Duration;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;

/**
 * Judges the health of a route's member. A member that is frozen or cut off breaks no connection,
 * so the lookout checks it when a call is slow or a heartbeat is late.
 */
final class Lookout {
  /** A call or a check is slow after this time. That is half the shortest default election. */
  static final Duration SLOW_AFTER = Duration.ofMillis(150);

  /** The lookout begins a check at most this often. */
  static final Duration CHECK_INTERVAL = Duration.ofMillis(200);

  /**
   * Each connection carries a request this often. A member closes one after 620 s without any. Only
   * tests change it.
   */
  volatile Duration keepOpenInterval = Duration.ofMinutes(3);

  private final Semaphore wakeUps = new Semaphore(0);
  private final AtomicBoolean isSuspect = new AtomicBoolean();
  private final AtomicBoolean isInDoubt = new AtomicBoolean();

  /** Asks for a check of the member. */
  void suspect() {
    if (!isSuspect.getAndSet(true)) {
      wakeUps.release();
    }
  }

  /** Asks for a survey of all members. */
  void doubt() {
    if (!isInDoubt.getAndSet(true)) {
      wakeUps.release();
    }
  }

  /** Forgets the doubts that a survey has just settled. */
  void clearDoubts() {
    isInDoubt.set(false);
  }

  /** Returns when there is a reason to look for another member. */
  void run(Router router, Route route, Survey.Finding chosen) throws InterruptedException {
    BooleanSupplier isOver = () -> isInDoubt.get() || route.ending().isOver();
    long keptOpenAt = System.nanoTime();
    while (!isOver.getAsBoolean()) {
      if (System.nanoTime() - keptOpenAt >= keepOpenInterval.toNanos()) {
        keptOpenAt = System.nanoTime();
        route.link().keepOpen();
        router.linksBeside(route).forEach(Link::keepOpen);
      }
      await(Limit.of(Router.PING_INTERVAL), () -> isOver.getAsBoolean() || isSuspect.get());
      // Behind a proxy, the heartbeats may come from another member than the answers.
      boolean needsPing = !route.isDirect() || !route.health().hasHeartbeats;
      if (!isSuspect.getAndSet(false) && !needsPing || isOver.getAsBoolean()) {
        continue;
      }
      Limit next = Limit.of(CHECK_INTERVAL);
      if (router.openCalls.get() > 0) {
        try (var check = new Check(route, chosen.answer(), router.linksBeside(route), wakeUps)) {
          if (!check.passes(isOver)) {
            return;
          }
        }
      }
      await(next, isOver);
    }
  }

  private void await(Limit limit, BooleanSupplier isDone) throws InterruptedException {
    while (!isDone.getAsBoolean() && !limit.isOver()) {
      wakeUps.tryAcquire(limit.nanosLeft(), TimeUnit.NANOSECONDS);
    }
  }
}
