package ringfence;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import ringfence.RingfenceException.Kind;

/** Describes a job that must succeed once on any machine of a fleet. It is immutable. */
public final class Once {
  private final Ringfence client;
  private final String name;
  private final LockRequest request;

  /** Null if the caller has set no time. */
  private final Duration keep;

  /** The limit of the wait, or null if the caller skips a job that another caller runs. */
  private final Duration wait;

  Once(Ringfence client, String name, LockRequest request, Duration keep, Duration wait) {
    this.client = client;
    this.name = name;
    this.request = request;
    this.keep = keep;
    this.wait = wait;
  }

  /** Sets how long the others wait for a caller that dies; by default 10 seconds. */
  public Once withTtl(Duration ttl) {
    return new Once(client, name, request.withTtl(ttl), keep, wait);
  }

  /** Passes a job that hangs to the next caller; see {@link LockRequest#withMaxHold}. */
  public Once withMaxHold(Duration limit) {
    return new Once(client, name, request.withMaxHold(limit), keep, wait);
  }

  /** Passes a job without progress to the next caller; see {@link LockRequest#withMaxIdle}. */
  public Once withMaxIdle(Duration limit) {
    return new Once(client, name, request.withMaxIdle(limit), keep, wait);
  }

  /**
   * Sets how long the cluster remembers the run, from its start: at least 500 ms. A caller that
   * arrives later repeats the job.
   *
   * <p>By default, the cluster remembers a job's first 1000 runs for ever, and later ones for 7
   * days. A job's runs are the keys that share the name through the first digit of its first number
   * of four or more digits, such as {@code nightly/2}. A run stays for ever if its name has no such
   * number, or if the caller may not read those keys.
   */
  public Once withKeep(Duration time) {
    Settings.require(
        Objects.requireNonNull(time, "the time to keep").compareTo(Duration.ofMillis(500)) >= 0,
        "the time to keep a run must be at least 500 ms, not " + time);
    return new Once(client, name, request, time, wait);
  }

  /** Limits the wait for other callers, and for the end of an outage. Zero tries once. */
  public Once withWait(Duration limit) {
    return new Once(client, name, request, keep, Objects.requireNonNull(limit, "the wait"));
  }

  /**
   * Makes {@link #run} return false instead of waiting for another caller. In an outage, it throws
   * after a third of the client's timeout. A new client also waits for its first connection. Use it
   * on a scheduler's thread. It replaces {@link #withWait}.
   */
  public Once skipIfBusy() {
    return new Once(client, name, request, keep, null);
  }

  /**
   * Runs the job in this thread, under the lock of the run's name, unless it has succeeded before.
   * It waits while another caller runs the job, and through any outage. The next caller repeats a
   * job that throws, is interrupted or loses its lock, even if it then returns normally.
   *
   * @return true if this call has run the job, and false if it had succeeded before or was
   *     skipped
   * @throws LockLostException if the lock was lost before the cluster confirmed the success
   * @throws RingfenceException with the reason {@code LOCK_HELD} at the limit of {@link #withWait}.
   *     {@code UNAVAILABLE} if the call has waited for longer than its run is kept, because the
   *     cluster may have forgotten a success
   */
  public <E extends Exception> boolean run(Work<E> job) throws E, InterruptedException {
    Objects.requireNonNull(job, "job");
    Limit waiting = wait == null ? null : Limit.of(wait);
    var run = new OnceRun(client, name, keep);
    if (waiting == null) {
      run.read(brief());
    } else {
      run.peek();
    }
    while (!run.isDone) {
      Optional<Lock> turn = acquire(waiting);
      if (turn.isEmpty()) {
        return false;
      }
      Lock lock = turn.get();
      LockLostException loss = lock.<E>run(held -> run.takeTurn(held, job));
      // After another loss before the job's start, the caller queues again.
      String cause = lock.ending.cause();
      boolean isAtLimit = Session.HELD_TOO_LONG.equals(cause) || Session.IDLE.equals(cause);
      if (!run.isDone && (run.hasBegun || isAtLimit)) {
        throw loss;
      }
    }
    return run.hasBegun;
  }

  /** Returns nothing if the caller skips the job. */
  private Optional<Lock> acquire(Limit waiting) throws InterruptedException {
    if (waiting == null) {
      return request.takeIfFree(brief(), Lock.Use.SCOPED);
    }
    var left = Duration.ofNanos(waiting.nanosLeft());
    return Optional.of(request.tryAcquire(left, Lock.Use.SCOPED).orElseThrow(this::stillRuns));
  }

  private Limit brief() throws InterruptedException {
    return client.calls.brief(3);
  }

  private RingfenceException stillRuns() {
    String message = "another caller still runs \"" + name + "\" (LOCK_HELD)";
    return new RingfenceException(Kind.REFUSED, "LOCK_HELD", message, null);
  }
}
