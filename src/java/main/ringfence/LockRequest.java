package ringfence;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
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

  LockRequest(Ringfence client, SessionClaim claim, Duration ttl) {
    this.client = client;
    this.claim = claim;
    this.ttl = ttl;
  }

  /** Sets how long the lock outlives a holder that dies; by default 10 seconds. */
  public LockRequest withTtl(Duration time) {
    long millis = TimeUnit.MILLISECONDS.convert(Objects.requireNonNull(time, "the TTL"));
    Settings.require(
        millis >= 500 && millis <= Limit.FOREVER.toMillis(),
        "the TTL must be from 500 ms to 100 years, not " + time);
    return new LockRequest(client, claim, time);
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

  private SessionClaim.Builder inMode(LockMode mode) {
    Settings.require(
        claim.getMode() == LockMode.LOCK_MODE_EXCLUSIVE || claim.getMode() == mode,
        "call either shared or withPermits");
    return claim.toBuilder().setMode(mode);
  }

  private LockRequest with(SessionClaim.Builder changed) {
    return new LockRequest(client, changed.build(), ttl);
  }

  /** Waits for the lock, through any outage. Close it even after a loss. */
  public Lock acquire() throws InterruptedException {
    return acquire(Limit.until(client.calls.open), Lock.Use.MANUAL);
  }

  Lock acquire(Limit limit, Lock.Use use) throws InterruptedException {
    return new Claimant(client, claim, ttl).acquire(limit, limit, use).orElseThrow();
  }

  /** Takes the lock if it is free now. */
  public Optional<Lock> tryAcquire() throws InterruptedException {
    var claimant = new Claimant(client, claim.toBuilder().setOnlyIfFree(true).build(), ttl);
    return claimant.acquire(
        client.calls.request(), Limit.until(client.calls.open), Lock.Use.MANUAL);
  }

  /** Returns nothing if others hold the lock for this long. Throws if an outage lasts that long. */
  public Optional<Lock> tryAcquire(Duration wait) throws InterruptedException {
    if (wait.isZero() || wait.isNegative()) {
      return tryAcquire();
    }
    Limit waiting = Limit.of(wait, client.calls.open);
    // Even the shortest wait has time for its first request, so that it gets a free lock.
    Duration least = client.calls.timeout.dividedBy(5);
    Limit queuing = wait.compareTo(least) > 0 ? waiting : Limit.of(least, client.calls.open);
    return new Claimant(client, claim, ttl).acquire(queuing, waiting, Lock.Use.MANUAL);
  }

  /**
   * Waits for the lock, runs the work in this thread, and releases the lock.
   *
   * @throws LockLostException after a loss, even if the work succeeded
   */
  public <E extends Exception> void run(Work<E> work) throws E, InterruptedException {
    Objects.requireNonNull(work, "work");
    LockLostException loss = acquire(Limit.until(client.calls.open), Lock.Use.SCOPED).run(work);
    if (loss != null) {
      throw loss;
    }
  }
}
