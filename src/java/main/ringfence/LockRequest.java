package ringfence;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import ringfence.v1.Common.LockMode;
import ringfence.v1.SessionOuterClass.SessionClaim;

/**
 * Describes a lock. It is immutable, so threads can share it. Locks aren't reentrant: any two
 * acquisitions exclude each other. Interrupting a waiter withdraws its claim.
 */
public final class LockRequest {
  private final Ringfence client;
  private final SessionClaim claim;
  private final Duration ttl;
  private final HoldLimits limits;

  LockRequest(Ringfence client, SessionClaim claim, Duration ttl, HoldLimits limits) {
    this.client = client;
    this.claim = claim;
    this.ttl = ttl;
    this.limits = limits;
  }

  /** Sets how long the lock outlives a holder that dies; by default 10 seconds. */
  public LockRequest withTtl(Duration time) {
    return new LockRequest(client, claim, Settings.checkTtl(time), limits);
  }

  /**
   * Limits the hold, counted from the grant, so that a hung job can't keep the lock. At the limit
   * the lock counts as lost and renewals stop, so the work has the rest of the TTL to end.
   */
  public LockRequest withMaxHold(Duration limit) {
    Settings.require(
        Objects.requireNonNull(limit, "the longest hold").compareTo(Duration.ZERO) > 0,
        "the longest hold must be positive, not " + limit);
    return new LockRequest(client, claim, ttl, new HoldLimits(limit, limits.maxIdle()));
  }

  /**
   * Limits the time without {@link Lock#progress}, so that work that hangs gives up the lock,
   * however long good work may take. At the limit the lock counts as lost. It is free when the work
   * releases it, or else a third of the TTL later.
   */
  public LockRequest withMaxIdle(Duration limit) {
    Settings.require(
        Objects.requireNonNull(limit, "the limit").compareTo(Duration.ZERO) > 0,
        "the longest time without progress must be positive, not " + limit);
    return new LockRequest(client, claim, ttl, new HoldLimits(limits.maxHold(), limit));
  }

  /** Shares the lock with other shared holders. */
  public LockRequest shared() {
    return with(inMode(LockMode.LOCK_MODE_SHARED));
  }

  /** Makes the lock a semaphore with at most this many holders. */
  public LockRequest withPermits(int permits) {
    Settings.require(permits > 0, "the permits must be at least 1, not " + permits);
    return with(inMode(LockMode.LOCK_MODE_SEMAPHORE).setPermits(permits));
  }

  /** Attaches a note, which {@code ringfence lock show} prints. */
  public LockRequest withValue(String value) {
    return with(claim.toBuilder().setValue(Kv.bytes(value, "value")));
  }

  LockRequest withName(String name) {
    return with(claim.toBuilder().setName(Kv.bytes(name, "name")));
  }

  private SessionClaim.Builder inMode(LockMode mode) {
    Settings.require(
        claim.getMode() == LockMode.LOCK_MODE_EXCLUSIVE || claim.getMode() == mode,
        "call either shared or withPermits");
    return claim.toBuilder().setMode(mode);
  }

  private LockRequest with(SessionClaim.Builder changed) {
    return new LockRequest(client, changed.build(), ttl, limits);
  }

  /** Waits for the lock, through any outage. Close it even after a loss. */
  public Lock acquire() throws InterruptedException {
    return acquire(Limit.until(client.calls.open), Lock.Use.MANUAL);
  }

  private Lock acquire(Limit limit, Lock.Use use) throws InterruptedException {
    return claimant().acquire(limit, limit, use).orElseThrow();
  }

  Claimant claimant() {
    return new Claimant(client, claim, ttl, limits);
  }

  /** Takes the lock if it is free now. */
  public Optional<Lock> tryAcquire() throws InterruptedException {
    return tryAcquire(Duration.ZERO);
  }

  /** Returns nothing if others hold the lock for this long. Throws if an outage lasts that long. */
  public Optional<Lock> tryAcquire(Duration wait) throws InterruptedException {
    return tryAcquire(wait, Lock.Use.MANUAL);
  }

  Optional<Lock> tryAcquire(Duration wait, Lock.Use use) throws InterruptedException {
    if (wait.isZero() || wait.isNegative()) {
      return takeIfFree(client.calls.request(), use);
    }
    Limit waiting = Limit.of(wait, client.calls.open);
    // Even the shortest wait has time for its first request, so that it gets a free lock.
    Limit least = client.calls.brief(5);
    Limit queuing = waiting.nanosLeft() > least.nanosLeft() ? waiting : least;
    return claimant().acquire(queuing, waiting, use);
  }

  Optional<Lock> takeIfFree(Limit limit, Lock.Use use) throws InterruptedException {
    Claimant claimant = with(claim.toBuilder().setOnlyIfFree(true)).claimant();
    return claimant.acquire(limit, Limit.until(client.calls.open), use);
  }

  /**
   * Waits for the lock, runs the work in this thread, and releases the lock. The lock's history
   * shows a failure if the work throws, or was told to stop.
   *
   * @throws LockLostException after a loss, even if the work succeeded
   */
  public <E extends Exception> void run(Work<E> work) throws E, InterruptedException {
    Objects.requireNonNull(work, "work");
    Lock lock = acquire(Limit.until(client.calls.open), Lock.Use.SCOPED);
    LockLostException loss = lock.<E>run(held -> Judge.runJob(held, work));
    if (loss != null) {
      throw loss;
    }
  }
}
