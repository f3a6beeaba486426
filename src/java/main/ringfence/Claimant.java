package ringfence;

import io.grpc.StatusRuntimeException;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import ringfence.RingfenceException.Kind;
import ringfence.v1.Common.Claim;
import ringfence.v1.Common.Consistency;
import ringfence.v1.LockOuterClass.LockAcquireRequest;
import ringfence.v1.LockOuterClass.LockAcquireResponse;
import ringfence.v1.LockOuterClass.LockValidateRequest;
import ringfence.v1.SessionOuterClass.SessionClaim;
import ringfence.v1.SessionOuterClass.SessionOpenRequest;
import ringfence.v1.SessionOuterClass.SessionOpenResponse;

/** One call's way to a lock. It queues again whenever it loses its session or its place. */
final class Claimant {
  private static final Logger LOG = LoggerFactory.getLogger(Claimant.class);
  private static final SecureRandom IDS = new SecureRandom();

  /** An abandoned request stays open this long, in case it arrives late. */
  static final Duration LINGERING = Duration.ofSeconds(30);

  /** An abandoned wait returns after this time, even if the withdrawal goes on. */
  private static final Duration WITHDRAWAL_WAIT = Duration.ofSeconds(1);

  /**
   * Behind a proxy, a waiter repeats its call this often. With {@link #LINGERING}, each call then
   * ends before haproxy (50 s) or nginx (60 s) would cut it.
   */
  private static final Duration REPEAT = Duration.ofSeconds(12);

  /** Behind a proxy that balances calls, a waiter asks this often whether it missed its grant. */
  private static final Duration GRANT_CHECK = Duration.ofSeconds(2);

  /** A candidate that the cluster has refused asks again after this time. */
  static final Duration REFUSAL_PAUSE = Duration.ofSeconds(1);

  private final Ringfence client;
  private final SessionClaim wanted;
  private final Duration ttl;
  private final HoldLimits limits;
  private CompletableFuture<?> withdrawal = CompletableFuture.completedFuture(null);
  private volatile Session session;
  private Route.History history;
  private long attempt;
  private volatile RuntimeException refusal;

  Claimant(Ringfence client, SessionClaim wanted, Duration ttl, HoldLimits limits) {
    this.client = client;
    this.wanted = wanted;
    this.ttl = ttl;
    this.limits = limits;
  }

  String name() {
    return wanted.getName().toStringUtf8();
  }

  /** Waits for a term, through all refusals but a final one. */
  Lock campaign(Limit limit, Lock.Use use) throws InterruptedException {
    while (true) {
      try {
        return acquire(limit, limit, use).orElseThrow();
      } catch (RingfenceException | IllegalArgumentException error) {
        if (limit.isOver() || isFinal(error)) {
          throw error;
        }
        report(error);
        limit.atMost(REFUSAL_PAUSE).sleep();
      }
    }
  }

  /** Logs why the candidate can't lead, unless the reason is the same as before. */
  void report(RuntimeException error) {
    if (refusal == null || !error.toString().equals(refusal.toString())) {
      LOG.warn("the candidate for {} can't lead, and keeps trying: {}", name(), error.toString());
    }
    refusal = error;
  }

  /** Returns the last reported refusal, or null if the claim was queued since. */
  RuntimeException refusal() {
    return refusal;
  }

  /** Like {@link #refusal}, but also reports an outage. */
  RuntimeException obstacle() {
    String trouble = client.calls.router.trouble();
    return trouble.isEmpty() || !client.calls.router.hasOutage()
        ? refusal
        : new RingfenceException(Kind.UNAVAILABLE, "the cluster is unavailable: " + trouble);
  }

  /**
   * Whether a refusal shows a mistake in the candidate's settings. It doesn't once the cluster has
   * accepted the candidate, or if the operator only has to renew a login or make room.
   */
  boolean isFinal(RuntimeException error) {
    boolean mayPass =
        error instanceof RingfenceException own
            && (own.isStaleLogin() || own.reason().equals("STATE_FULL"));
    return session == null && !mayPass;
  }

  /** Returns nothing if others hold the lock until the deadline of {@code waiting}. */
  Optional<Lock> acquire(Limit queuing, Limit waiting, Lock.Use use) throws InterruptedException {
    client.enter();
    Lock lock = null;
    try {
      do {
        lock = queueOnce(queuing, waiting, use);
      } while (lock == null && waiting.nanosLeft() > 0);
      return Optional.ofNullable(lock);
    } catch (RingfenceException error) {
      if (error.reason().equals("LOCK_HELD")) {
        return Optional.empty();
      }
      throw error;
    } finally {
      if (lock == null) {
        if (!wanted.getOnlyIfFree()) {
          Limit.of(WITHDRAWAL_WAIT).awaitUninterruptibly(withdrawal);
        }
        client.leave();
      }
    }
  }

  private Lock queueOnce(Limit queuing, Limit waiting, Lock.Use use) throws InterruptedException {
    Claim claim = client.calls.retryBriefly(queuing, this::enqueue);
    Lock lock = null;
    try {
      if (!claim.getOwner()) {
        String name = name();
        if (Interrupter.isUnder(client.calls, name)) {
          LOG.warn("work waits for its own lock {}, perhaps for ever; no lock is reentrant", name);
        }
        long token = claim.getToken();
        claim =
            client.calls.retry(
                waiting.and(session.ending), (route, limit) -> await(token, route, limit));
      }
      if (session.isAlive()) {
        session.beginHold();
        client.sessions.plan(session.nanosLeft());
        lock = new Lock(client, session, claim, history, use);
      } else {
        LOG.warn("a lease of {} ended before the grant of {} arrived", ttl, name());
      }
    } catch (RingfenceException error) {
      boolean isExpected =
          switch (error.kind()) {
            case UNAVAILABLE -> !client.calls.router.hasOutage();
            case CLOSED -> !session.isAlive();
            default -> error.isSessionGone() || error.reason().equals("CLAIM_LOST");
          };
      if (!isExpected) {
        throw error;
      }
    } finally {
      if (lock == null) {
        session.isAbandoned = true;
        withdrawal = client.sessions.close(session);
      }
    }
    return lock;
  }

  /** Makes one attempt to open a session with its claim. */
  private Claim enqueue(Route route, Limit limit) throws InterruptedException {
    // The last attempt may hold the lock, which this one would then find taken.
    if (!limit.atMost(ttl).await(withdrawal) && limit.isOver()) {
      throw Failure.retry("no answer");
    }
    Sessions sessions = client.sessions;
    long id = 1L << 62 | IDS.nextLong() >>> 2;
    var request =
        SessionOpenRequest.newBuilder()
            .setTtlMs(ttl.toMillis())
            .setOwner(sessions.owner)
            .setClaim(wanted.toBuilder().setSessionId(id))
            .build();
    var sent = Session.Moment.now();
    var call = route.send(Rpc.OPEN, request);
    try {
      SessionOpenResponse answer = limit.get(call);
      if (!answer.hasClaim()) {
        throw new RingfenceException(Kind.REFUSED, "the member's answer lacks the claim");
      }
      session = sessions.add(id, ttl, sent);
      session.limit(limits);
      history = route.history();
      attempt = 0;
      refusal = null;
      return answer.getClaim();
    } catch (InterruptedException | StatusRuntimeException error) {
      if (linger(call)) {
        // The close below may overtake the request.
        sessions.track(call.handle((answer, failure) -> id).thenCompose(sessions::close));
      }
      withdrawal = sessions.close(id);
      throw error;
    }
  }

  private Claim await(long token, Route route, Limit limit) throws InterruptedException {
    while (true) {
      CompletableFuture<LockAcquireResponse> call = ask(route);
      try {
        if (route.isDirect() || !needsRepeat(call, token, route, limit)) {
          return limit.get(call).getClaim();
        }
      } finally {
        // Cancelling the call before the next one arrives would cost the claim its place.
        linger(call);
      }
    }
  }

  /** Waits for the call, and returns true as soon as a proxy may cut it or has misdirected it. */
  private boolean needsRepeat(CompletableFuture<?> call, long token, Route route, Limit limit)
      throws InterruptedException {
    Limit age = Limit.of(REPEAT);
    while (!limit.atMost(GRANT_CHECK).await(call) && !limit.isOver()) {
      if (age.isOver() || route.link().host.isBalanced && !stillWaits(token, route, limit)) {
        return !call.isDone() && !limit.isOver();
      }
    }
    return false;
  }

  private boolean stillWaits(long token, Route route, Limit limit) throws InterruptedException {
    var request =
        LockValidateRequest.newBuilder()
            .setName(wanted.getName())
            .setToken(token)
            .setConsistency(Consistency.CONSISTENCY_STALE)
            .build();
    try {
      return !route.call(Rpc.VALIDATE, request, limit.atMost(Router.PING_INTERVAL)).getOwner();
    } catch (StatusRuntimeException error) {
      return !Failure.of(error).isTransient();
    }
  }

  private CompletableFuture<LockAcquireResponse> ask(Route route) {
    var request =
        LockAcquireRequest.newBuilder()
            .setName(wanted.getName())
            .setSessionId(session.id)
            .setMode(wanted.getMode())
            .setPermits(wanted.getPermits())
            .setValue(wanted.getValue())
            .setAttempt(++attempt)
            .setQueued(true)
            .build();
    history = route.history();
    return session.ending.bind(route.send(Rpc.ACQUIRE, request));
  }

  /** Cancels a call later, and returns whether it is still open. */
  private boolean linger(CompletableFuture<?> call) {
    if (call.isDone()) {
      return false;
    }
    Future<?> timer = client.calls.after(LINGERING.toNanos(), () -> call.cancel(false));
    call.whenComplete((answer, error) -> timer.cancel(false));
    return true;
  }
}
