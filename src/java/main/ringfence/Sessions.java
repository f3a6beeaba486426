package ringfence;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.ReentrantLock;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import ringfence.v1.SessionOuterClass.SessionCloseRequest;
import ringfence.v1.SessionOuterClass.SessionOpenRequest;
import ringfence.v1.SessionOuterClass.SessionRenewRequest;

/** Renews a client's sessions in batches, every third of their TTL, and closes them. */
final class Sessions {
  private static final Logger LOG = LoggerFactory.getLogger(Sessions.class);
  private static final int BATCH_MAX = 1000;

  /** The session of unfenced writes holds nothing, so a long TTL blocks nobody. */
  private static final Duration WRITER_TTL = Duration.ofMinutes(1);

  final String owner;
  private final Calls calls;
  private final Set<Session> alive = ConcurrentHashMap.newKeySet();
  private final Set<CompletableFuture<?>> cleanups = ConcurrentHashMap.newKeySet();
  private final ReentrantLock writerLock = new ReentrantLock();
  private Session writer;
  private Future<?> nextRound;
  private long nextRoundAt;

  Sessions(Calls calls, String owner) {
    this.calls = calls;
    this.owner = owner;
  }

  /** Starts to renew a session whose opening request was sent at the given time. */
  Session add(long id, Duration ttl, Session.Moment sent) {
    var session = new Session(id, ttl, sent);
    alive.add(session);
    session.ending.add(() -> alive.remove(session));
    plan(session.ttlNanos / 3 - sent.nanosAgo());
    return session;
  }

  private synchronized void plan(long nanos) {
    if (nextRound != null) {
      if (nextRoundAt - System.nanoTime() <= nanos) {
        return;
      }
      nextRound.cancel(false);
    }
    nextRoundAt = System.nanoTime() + nanos;
    nextRound = calls.after(nanos, this::round);
  }

  /** Ends the sessions whose lease is over, and renews those that are due or nearly due. */
  private void round() {
    synchronized (this) {
      if (nextRound != null) {
        nextRound.cancel(false);
      }
      nextRound = null;
    }
    var due = new ArrayList<Session>();
    boolean isOverdue = false;
    for (Session session : alive) {
      if (!session.isAlive()) {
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
    var sent = new AtomicReference<Session.Moment>();
    var renewal =
        calls.retryAsync(
            limit,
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
            if (answer.getRenewals(i).getAlive()) {
              batch.get(i).extend(sent.get());
            } else {
              batch.get(i).ending.end(Session.ENDED);
            }
          }
        });
  }

  /** Returns the session that numbers unfenced writes. */
  Session writer(Limit limit) throws InterruptedException {
    if (!writerLock.tryLock(limit.nanosLeft(), TimeUnit.NANOSECONDS)) {
      throw calls.whyOver(limit, "no answer");
    }
    try {
      if (writer == null || !writer.isAlive()) {
        var sent = Session.Moment.now();
        var request =
            SessionOpenRequest.newBuilder().setTtlMs(WRITER_TTL.toMillis()).setOwner(owner).build();
        writer = add(calls.call(limit, Rpc.OPEN, request).getSessionId(), WRITER_TTL, sent);
      }
      return writer;
    } finally {
      writerLock.unlock();
    }
  }

  CompletableFuture<Boolean> close(Session session) {
    var closed = close(session.id);
    session.ending.end("its session was closed");
    return closed;
  }

  /** Closes a session through any outage. The result is true if it surely had no claim left. */
  CompletableFuture<Boolean> close(long id) {
    var request = SessionCloseRequest.newBuilder().setSessionId(id).build();
    var attempts = new AtomicInteger();
    var call =
        calls.retryAsync(
            Limit.until(),
            route -> {
              attempts.incrementAndGet();
              return route.send(Rpc.CLOSE, request);
            });
    return track(
        call.handle(
            (answer, error) -> {
              if (error != null && !Failure.SESSION_GONE.contains(Failure.of(error).reason())) {
                LOG.warn("a session may stay until its TTL: {}", Failure.of(error).message());
                return false;
              }
              return attempts.get() == 1 && (error != null || answer.getDeleted() == 0);
            }));
  }

  /** Makes {@link #drain} wait for the cleanup. */
  <T> CompletableFuture<T> track(CompletableFuture<T> cleanup) {
    cleanups.add(cleanup);
    cleanup.whenComplete((value, error) -> cleanups.remove(cleanup));
    return cleanup;
  }

  /** Waits for all cleanups. In an outage, it leaves the sessions to their TTL. */
  void drain() {
    writerLock.lock();
    try {
      if (writer != null) {
        close(writer);
      }
    } finally {
      writerLock.unlock();
    }
    cleanups.forEach(Limit.of(calls.timeout)::awaitUninterruptibly);
  }
}
