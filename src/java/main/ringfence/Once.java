package ringfence;

import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.time.temporal.ChronoUnit;
import java.util.Objects;
import java.util.Optional;
import ringfence.RingfenceException.Kind;

/** Describes a job that must succeed once on any machine of a fleet. It is immutable. */
public final class Once {
  /** Decides a run's name and lifetime. Each part is null unless the caller has set it. */
  record Runs(Recurrence period, ZoneId zone, Duration keep) {
    static final Runs SINGLE = new Runs(null, null, null);

    String name(String job, Instant now) {
      if (period == null) {
        Settings.require(zone == null, "a zone needs a period");
        return job;
      }
      Settings.require(!job.isEmpty(), "the job's name is empty");
      return period.runName(job, now.atZone(zone == null ? Recurrence.localZone() : zone));
    }

    /** Returns null if the cluster remembers a run for ever. */
    Duration lifetime() {
      return keep == null && period != null ? period.keep : keep;
    }
  }

  private final Ringfence client;
  private final String name;
  private final LockRequest request;
  private final Runs runs;

  /** The limit of the wait, or null if the caller skips a job that another caller runs. */
  private final Duration wait;

  Once(Ringfence client, String name, LockRequest request, Runs runs, Duration wait) {
    this.client = client;
    this.name = name;
    this.request = request;
    this.runs = runs;
    this.wait = wait;
  }

  /**
   * Runs the job once in each minute, hour, day, week or month of the calendar. Each call of {@link
   * #run} appends the present period to the name, as in {@code backup/2027-03-01}. The cluster
   * remembers such a run for three periods, and for at least 7 days.
   */
  public Once withPeriod(ChronoUnit unit) {
    Recurrence period = Recurrence.of(Objects.requireNonNull(unit, "the period"));
    return new Once(client, name, request, new Runs(period, runs.zone, runs.keep), wait);
  }

  /**
   * Sets the time zone of {@link #withPeriod}, which is the JVM's by default. All callers of a job
   * need their scheduler's zone.
   */
  public Once withZone(ZoneId zone) {
    Objects.requireNonNull(zone, "the zone");
    return new Once(client, name, request, new Runs(runs.period, zone, runs.keep), wait);
  }

  /** Sets how long the others wait for a caller that dies; by default 10 seconds. */
  public Once withTtl(Duration ttl) {
    return new Once(client, name, request.withTtl(ttl), runs, wait);
  }

  /** Passes a job that hangs to the next caller; see {@link LockRequest#withMaxHold}. */
  public Once withMaxHold(Duration limit) {
    return new Once(client, name, request.withMaxHold(limit), runs, wait);
  }

  /** Passes a job without progress to the next caller; see {@link LockRequest#withMaxIdle}. */
  public Once withMaxIdle(Duration limit) {
    return new Once(client, name, request.withMaxIdle(limit), runs, wait);
  }

  /**
   * Sets how long the cluster remembers the run, from its start: at least 500 ms. A caller that
   * arrives later repeats the job. Without this or {@link #withPeriod}, the cluster remembers a run
   * for ever.
   */
  public Once withKeep(Duration time) {
    Settings.require(
        Objects.requireNonNull(time, "the time to keep").compareTo(Duration.ofMillis(500)) >= 0,
        "the time to keep a run must be at least 500 ms, not " + time);
    return new Once(client, name, request, new Runs(runs.period, runs.zone, time), wait);
  }

  /** Limits the wait for other callers, and for the end of an outage. Zero tries once. */
  public Once withWait(Duration limit) {
    return new Once(client, name, request, runs, Objects.requireNonNull(limit, "the wait"));
  }

  /**
   * Makes {@link #run} return false instead of waiting for another caller. In an outage, it throws
   * after a third of the client's timeout. A new client also waits for its first connection. Use it
   * on a scheduler's thread. It replaces {@link #withWait}.
   */
  public Once skipIfBusy() {
    return new Once(client, name, request, runs, null);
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
    String runName = runs.name(name, Instant.now());
    var run = new OnceRun(client, runName, runs.lifetime());
    if (waiting == null) {
      run.read(brief());
    } else {
      run.peek();
    }
    while (!run.isDone) {
      Optional<Lock> turn = acquire(runName, waiting);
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
  private Optional<Lock> acquire(String runName, Limit waiting) throws InterruptedException {
    LockRequest named = request.withName(runName);
    if (waiting == null) {
      return named.takeIfFree(brief(), Lock.Use.SCOPED);
    }
    var left = Duration.ofNanos(waiting.nanosLeft());
    Optional<Lock> turn = named.tryAcquire(left, Lock.Use.SCOPED);
    return Optional.of(turn.orElseThrow(() -> stillRuns(runName)));
  }

  private Limit brief() throws InterruptedException {
    return client.calls.brief(3);
  }

  private static RingfenceException stillRuns(String runName) {
    String message = "another caller still runs \"" + runName + "\" (LOCK_HELD)";
    return new RingfenceException(Kind.REFUSED, "LOCK_HELD", message, null);
  }
}
