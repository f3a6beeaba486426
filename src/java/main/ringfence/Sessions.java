package ringfence;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import ringfence.v1.SessionOuterClass.ClaimsReport;
import ringfence.v1.SessionOuterClass.SessionCloseRequest;
import ringfence.v1.SessionOuterClass.SessionOpenRequest;
import ringfence.v1.SessionOuterClass.SessionRenewRequest;
import ringfence.v1.SessionOuterClass.SessionRenewal;

/** Renews a client's sessions in batches, every third of their TTL, and closes them. */
final class Sessions {
  private static final Logger LOG = LoggerFactory.getLogger(Sessions.class);
  private static final int BATCH_MAX = 1000;

  final String owner;
  private final Calls calls;
  private final Set<Session> alive = ConcurrentHashMap.newKeySet();
  private final Set<CompletableFuture<?>> cleanups = ConcurrentHashMap.newKeySet();
  private final Semaphore wakeUps = new Semaphore(0);

  /** When the next round begins, by {@link System#nanoTime}. */
  private long nextRoundAt = System.nanoTime();

  Sessions(Calls calls, String owner) {
    this.calls = calls;
    this.owner = owner;
    calls.spawn(this::run);
  }

  /** Starts to renew a session whose opening request was sent at the given time. */
  Session add(long id, Duration ttl, Session.Moment sent) {
    var session = new Session(id, ttl, sent);
    alive.add(session);
    plan(session.ttlNanos / 3 - sent.nanosAgo());
    return session;
  }

  /** Brings the next round forward, so that it begins within this time. */
  synchronized void plan(long nanos) {
    if (nextRoundAt - System.nanoTime() > nanos) {
      nextRoundAt = System.nanoTime() + nanos;
      wakeUps.release();
    }
  }

  /** Never blocks on the network, and runs none of the program's code. */
  private void run() throws InterruptedException {
    while (true) {
      round();
      for (long left = untilRound(); left > 0; left = untilRound()) {
        wakeUps.tryAcquire(left, TimeUnit.NANOSECONDS);
      }
    }
  }

  private synchronized long untilRound() {
    wakeUps.drainPermits();
    return nextRoundAt - System.nanoTime();
  }

  /** Ends the sessions whose lease is over, and renews those that are due or nearly due. */
  private void round() {
    synchronized (this) {
      nextRoundAt = System.nanoTime() + Limit.FOREVER.toNanos();
    }
    var due = new ArrayList<Session>();
    boolean isOverdue = false;
    for (Session session : alive) {
      if (!session.isAlive()) {
        // A failure may have kept a listener from hearing of the end.
        session.ending.end(Session.ENDED);
        alive.remove(session);
        continue;
      }
      long ttl = session.ttlNanos;
      // An unanswered renewal is repeated, but stays open: a late answer still counts.
      boolean isUnanswered = session.asked - session.renewed.nanos() > 0;
      long wait =
          session.isAbandoned
              ? ttl
              : session.asked + ttl / (isUnanswered ? 6 : 3) - System.nanoTime();
      if (wait < ttl / 20) {
        isOverdue |= isUnanswered;
        session.asked = System.nanoTime();
        wait = ttl / 6;
        due.add(session);
      }
      plan(Math.min(wait, session.nanosLeft()));
    }
    boolean bypasses = isOverdue && calls.router.isBusy(Router.PING_INTERVAL);
    if (isOverdue && !bypasses) {
      calls.router.doubt();
    }
    for (int first = 0; first < due.size(); first += BATCH_MAX) {
      renew(due.subList(first, Math.min(first + BATCH_MAX, due.size())), bypasses);
    }
  }

  private void renew(List<Session> batch, boolean bypasses) {
    var request =
        SessionRenewRequest.newBuilder()
            .addAllSessionIds(batch.stream().map(one -> one.id).toList())
            .build();
    Limit limit =
        Limit.of(
            Duration.ofNanos(batch.stream().mapToLong(one -> one.ttlNanos).max().orElseThrow()));
    // The answer may be older than a grant that arrives later.
    long[] tokens = batch.stream().mapToLong(one -> one.token).toArray();
    var sent = new AtomicReference<Session.Moment>();
    var renewal =
        calls.retryAsync(
            limit,
            false,
            route -> {
              sent.set(Session.Moment.now());
              return bypasses
                  ? route.sendOnBypass(Rpc.RENEW, request)
                  : route.send(Rpc.RENEW, request);
            });
    renewal.whenComplete(
        (answer, error) -> {
          if (error != null && !limit.isOver()) {
            LOG.warn("the cluster refused a renewal: {}", Failure.of(error).message());
          }
          for (int i = 0; error == null && i < batch.size(); i++) {
            SessionRenewal news = answer.getRenewals(i);
            if (!news.getAlive()) {
              batch.get(i).ending.end(Session.ENDED);
            } else if (tokens[i] != 0
                && news.getClaims() == ClaimsReport.CLAIMS_REPORT_COMPLETE
                && !news.getHeldTokensList().contains(tokens[i])) {
              batch.get(i).ending.end(Session.REVOKED);
            } else {
              if (news.getHeldTokensCount() > 0) {
                batch.get(i).noteGrant();
              }
              batch.get(i).extend(sent.get());
            }
          }
        });
  }

  /** Opens a session without a claim. */
  Session open(Duration ttl, Limit limit) throws InterruptedException {
    return open(ttl, owner, limit);
  }

  Session open(Duration ttl, String description, Limit limit) throws InterruptedException {
    long ttlMs = TimeUnit.MILLISECONDS.convert(ttl);
    var request = SessionOpenRequest.newBuilder().setTtlMs(ttlMs).setOwner(description).build();
    return calls.retryBriefly(
        limit,
        (route, bound) -> {
          var sent = Session.Moment.now();
          return add(route.call(Rpc.OPEN, request, bound).getSessionId(), ttl, sent);
        });
  }

  /** Stops the renewals, so that the session lasts for the rest of its TTL. */
  void leave(Session session) {
    alive.remove(session);
  }

  CompletableFuture<Boolean> close(Session session) {
    Limit life = Limit.of(Duration.ofNanos(session.ttlNanos), calls.open);
    var request = SessionCloseRequest.newBuilder().setSessionId(session.id);
    Boolean hasSucceeded = session.hasSucceeded;
    if (hasSucceeded != null) {
      request.getOutcomeBuilder().setSucceeded(hasSucceeded);
    }
    var closed = close(request.build(), session.gaveUp(), life);
    session.ending.end("its session was closed");
    alive.remove(session);
    return closed;
  }

  /** Closes a session that may never have opened. */
  CompletableFuture<Boolean> close(long id) {
    var request = SessionCloseRequest.newBuilder().setSessionId(id).build();
    return close(request, "", Limit.of(Duration.ZERO));
  }

  /**
   * Closes a session through any outage. If the login is stale, it tries again with each new token
   * while the session may last. The result is true if the session surely had no claim left.
   */
  private CompletableFuture<Boolean> close(SessionCloseRequest request, String cause, Limit life) {
    String token = calls.token.current();
    var attempts = new AtomicInteger();
    var call =
        calls.retryAsync(
            Limit.until(),
            true,
            route -> {
              attempts.incrementAndGet();
              return route.sendWithCause(Rpc.CLOSE, request, cause);
            });
    return track(
        call.handle(
            (answer, error) -> {
              if (error != null && !Failure.SESSION_GONE.contains(Failure.of(error).reason())) {
                if (!Failure.of(error).isForbidden() || !life.isPastDeadline()) {
                  LOG.warn("a session may stay until its TTL: {}", Failure.of(error).message());
                  closeWithNewToken(request, cause, life, token);
                }
                return false;
              }
              return attempts.get() == 1 && (error != null || answer.getDeleted() == 0);
            }));
  }

  private void closeWithNewToken(
      SessionCloseRequest request, String cause, Limit life, String refused) {
    if (!calls.token.current().equals(refused)) {
      close(request, cause, life);
    } else if (!life.isOver()) {
      calls.after(
          Claimant.REFUSAL_PAUSE.toNanos(), () -> closeWithNewToken(request, cause, life, refused));
    }
  }

  /** Makes {@link #drain} wait for the cleanup. */
  <T> CompletableFuture<T> track(CompletableFuture<T> cleanup) {
    cleanups.add(cleanup);
    cleanup.whenComplete((value, error) -> cleanups.remove(cleanup));
    return cleanup;
  }

  /** Waits for all cleanups. In an outage, it leaves the sessions to their TTL. */
  void drain() {
    cleanups.forEach(Limit.of(calls.timeout)::awaitUninterruptibly);
  }
}
