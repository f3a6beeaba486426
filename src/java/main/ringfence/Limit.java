package ringfence;

import io.grpc.Status;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/** Bounds a wait by a deadline of {@link System#nanoTime}, and by any of some endings. */
record Limit(long deadline, List<Ending> endings, BooleanSupplier isExtended) {
  static final Duration FOREVER = Duration.ofDays(36_500);

  private static final Duration EXTENSION = Duration.ofMillis(250);

  Limit(long deadline, List<Ending> endings) {
    this(deadline, endings, () -> false);
  }

  static Limit of(Duration time, Ending... endings) {
    long nanos = Math.min(TimeUnit.NANOSECONDS.convert(time), FOREVER.toNanos());
    return new Limit(System.nanoTime() + Math.max(nanos, 0), List.of(endings));
  }

  static Limit until(Ending... endings) {
    return of(FOREVER, endings);
  }

  /** Returns a pause of 10 to 500 ms, which is longer after more failures. */
  static Duration backoff(int failures) {
    int half = Math.min(10 << Math.min(failures, 5), 250);
    return Duration.ofMillis(half + ThreadLocalRandom.current().nextInt(half));
  }

  Limit and(Ending ending) {
    var all = new ArrayList<>(endings);
    all.add(ending);
    return new Limit(deadline, all, isExtended);
  }

  Limit atMost(Duration time) {
    return new Limit(System.nanoTime() + Math.min(nanosLeft(), time.toNanos()), endings);
  }

  /** Returns a limit that lasts beyond the deadline while the condition holds. */
  Limit extendedWhile(BooleanSupplier condition) {
    return new Limit(deadline, endings, condition);
  }

  /** Returns a limit that also ends after this time, as soon as the condition holds. */
  Limit cutAfter(Duration time, BooleanSupplier condition) {
    return atMost(time).extendedWhile(() -> nanosLeft() > 0 && !condition.getAsBoolean());
  }

  boolean isPastDeadline() {
    return deadline - System.nanoTime() <= 0;
  }

  long nanosLeft() {
    long left = deadline - System.nanoTime();
    return left <= 0 && isExtended.getAsBoolean() ? EXTENSION.toNanos() : left;
  }

  /** Returns the cause of an ending that is over, or null. */
  String cause() {
    for (Ending ending : endings) {
      if (ending.isOver()) {
        return ending.cause();
      }
    }
    return null;
  }

  boolean isOver() {
    return nanosLeft() <= 0 || cause() != null;
  }

  void sleep() throws InterruptedException {
    await(new CompletableFuture<>());
  }

  /** Returns whether the future was done within the limit. */
  boolean await(CompletableFuture<?> future) throws InterruptedException {
    var woken = new CountDownLatch(1);
    Runnable wake = woken::countDown;
    future.whenComplete((value, error) -> wake.run());
    endings.forEach(ending -> ending.add(wake));
    try {
      boolean isWoken;
      do {
        isWoken = woken.await(nanosLeft(), TimeUnit.NANOSECONDS);
      } while (!isWoken && nanosLeft() > 0);
    } finally {
      endings.forEach(ending -> ending.remove(wake));
    }
    return future.isDone();
  }

  /** Like {@link #await}, for cleanups. It keeps an interrupt for later. */
  boolean awaitUninterruptibly(CompletableFuture<?> future) {
    try {
      return await(future);
    } catch (InterruptedException interrupt) {
      boolean isDone = awaitUninterruptibly(future);
      Thread.currentThread().interrupt();
      return isDone;
    }
  }

  /** Returns a call's answer, or throws its gRPC error. The call stays open after the limit. */
  <T> T get(CompletableFuture<T> call) throws InterruptedException {
    if (!await(call)) {
      throw Failure.retry("no answer");
    }
    try {
      return call.get();
    } catch (ExecutionException | CancellationException error) {
      throw Status.fromThrowable(error).asRuntimeException(Status.trailersFromThrowable(error));
    }
  }
}
