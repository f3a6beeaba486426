package ringfence;

import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import ringfence.v1.Common.RequestId;

/**
 * A lease. Each lock has its own, so closing it also defeats any late request for the lock. Once it
 * has ended, a session never revives.
 */
final class Session {
  static final String LEASE_OVER = "its lease ran out before the cluster renewed it";
  static final String HELD_TOO_LONG = "it has reached its longest hold";
  static final String IDLE = "its work made no progress for longer than its limit";
  static final String REVOKED = "it was released by force, or the cluster no longer has it";
  static final String ENDED = "the cluster has ended its session";

  /** The cluster remembers the answers to this many writes of a session. */
  private static final int SEQUENCE_WINDOW = 64;

  /** A waiter that hasn't taken its lock over after this many TTLs hangs, and loses its lease. */
  private static final int UNUSED_GRANT_TTLS = 6;

  /** A time on two clocks, because the monotonic one stops while the machine is suspended. */
  record Moment(long nanos, long wallMillis) {
    static Moment now() {
      return new Moment(System.nanoTime(), System.currentTimeMillis());
    }

    long nanosAgo() {
      long byWall = TimeUnit.MILLISECONDS.toNanos(System.currentTimeMillis() - wallMillis);
      return Math.max(System.nanoTime() - nanos, byWall);
    }
  }

  final long id;
  final long ttlNanos;
  final Ending ending = new Ending();

  /** When the last acknowledged renewal was sent. */
  volatile Moment renewed;

  /** When the last renewal was due, by {@link System#nanoTime}. */
  volatile long asked;

  /** The token of the lock that the session holds, or 0. */
  volatile long token;

  /** Whether the job under that lock has succeeded, for its history. Null if that isn't known. */
  volatile Boolean hasSucceeded;

  volatile boolean isAbandoned;
  private volatile Moment granted;
  private volatile boolean isUsed;
  private volatile long maxHoldNanos = Long.MAX_VALUE;
  private volatile long maxIdleNanos = Long.MAX_VALUE;

  /** The work's last sign of progress, by {@link System#nanoTime}. */
  private long progressed;

  /** The number of sleeps and requests that are under way. Their time isn't idle. */
  private int pauses;

  private final TreeMap<Long, CompletableFuture<Void>> openWrites = new TreeMap<>();
  private long sequence;

  Session(long id, Duration ttl, Moment sent) {
    this.id = id;
    ttlNanos = TimeUnit.NANOSECONDS.convert(ttl);
    renewed = sent;
    asked = sent.nanos;
  }

  /** Ends the session when its claim's hold reaches a limit, whatever the renewals say. */
  void limit(HoldLimits limits) {
    maxHoldNanos = TimeUnit.NANOSECONDS.convert(limits.maxHold());
    maxIdleNanos = TimeUnit.NANOSECONDS.convert(limits.maxIdle());
  }

  /** Notes progress at the start (+1) or the end (-1) of a pause, or without one (0). */
  synchronized void noteProgress(int pauseChange) {
    // Late progress must not undo a limit that no timer has noticed yet.
    if (idleLeft() > 0) {
      progressed = System.nanoTime();
      pauses += pauseChange;
    }
  }

  private synchronized long idleLeft() {
    return !isUsed || pauses > 0 ? maxIdleNanos : maxIdleNanos - (System.nanoTime() - progressed);
  }

  /** Starts the hold of a claim whose waiter may hang, and never take the lock over. */
  synchronized void noteGrant() {
    if (granted == null) {
      granted = Moment.now();
    }
  }

  /** Notes that the waiter has taken the lock over. */
  synchronized void beginHold() {
    progressed = System.nanoTime();
    isUsed = true;
    noteGrant();
  }

  long nanosLeft() {
    return Math.min(leaseLeft(), Math.min(holdLeft(), idleLeft()));
  }

  /** Leaves a tenth of the TTL for clock drift, late timers, and the work to stop. */
  private long leaseLeft() {
    return ttlNanos - ttlNanos / 10 - renewed.nanosAgo();
  }

  private long holdLeft() {
    if (granted == null) {
      return Long.MAX_VALUE;
    }
    long patience = isUsed ? Long.MAX_VALUE : UNUSED_GRANT_TTLS * ttlNanos;
    return Math.min(maxHoldNanos, patience) - granted.nanosAgo();
  }

  /** Reads the clock. */
  boolean isAlive() {
    if (nanosLeft() <= 0) {
      boolean isIdle = idleLeft() < Math.min(holdLeft(), leaseLeft());
      ending.end(isIdle ? IDLE : holdLeft() < leaseLeft() ? HELD_TOO_LONG : LEASE_OVER);
    }
    return !ending.isOver();
  }

  /** Names a loss that only the holder knows of, for the lock's history. Otherwise it is empty. */
  String gaveUp() {
    String cause = String.valueOf(ending.cause());
    return switch (cause) {
      case LEASE_OVER -> "unrenewed";
      case HELD_TOO_LONG -> "max-hold";
      case IDLE -> "max-idle";
      default -> cause.contains("ringfence: stale token") ? "stale-token" : "";
    };
  }

  void extend(Moment sent) {
    if (isAlive()) {
      synchronized (this) {
        renewed = sent.nanos - renewed.nanos > 0 ? sent : renewed;
      }
    }
  }

  /** Sends a write under one request id until the cluster answers. */
  <Q, A> A write(Calls calls, Limit limit, Rpc<Q, A> rpc, Function<RequestId, Q> withId)
      throws InterruptedException {
    long number = nextSequence(calls, limit);
    Q request = withId.apply(RequestId.newBuilder().setSessionId(id).setSequence(number).build());
    var mayBeDone = new AtomicBoolean();
    try {
      return calls.retryBriefly(
          limit,
          (route, bound) -> {
            try {
              return route.call(rpc, request, bound);
            } catch (StatusRuntimeException error) {
              mayBeDone.compareAndSet(false, Failure.of(error).isAmbiguous());
              throw error;
            }
          });
    } catch (RingfenceException error) {
      if (error.isSessionGone()) {
        ending.end(ENDED);
      }
      throw mayBeDone.get() ? RingfenceException.unknownOutcome(error) : error;
    } finally {
      synchronized (this) {
        openWrites.remove(number).complete(null);
      }
    }
  }

  /** Waits while the next number would push an open write out of the cluster's window. */
  private long nextSequence(Calls calls, Limit limit) throws InterruptedException {
    while (true) {
      CompletableFuture<Void> oldest;
      synchronized (this) {
        if (openWrites.isEmpty() || sequence + 1 - openWrites.firstKey() < SEQUENCE_WINDOW) {
          openWrites.put(++sequence, new CompletableFuture<>());
          return sequence;
        }
        oldest = openWrites.firstEntry().getValue();
      }
      if (!limit.await(oldest)) {
        throw calls.whyOver(limit, "earlier writes have no answer");
      }
    }
  }
}
