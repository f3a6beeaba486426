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
import ringfence.v1.LockOuterClass.LockAcquireRequest;
import ringfence.v1.SessionOuterClass.SessionClaim;
import ringfence.v1.SessionOuterClass.SessionOpenRequest;
import ringfence.v1.SessionOuterClass.SessionOpenResponse;

/** One call's way to a lock. It queues again whenever it loses its session or its place. */
final class Claimant {
  private static final Logger LOG = LoggerFactory.getLogger(Claimant.class);
  private static final SecureRandom IDS = new SecureRandom();

  /** An abandoned request stays open this long, in case it arrives late. */
  private static final Duration LINGERING = Duration.ofSeconds(30);

  /** An abandoned wait returns after this time, even if the withdrawal goes on. */
  private static final Duration WITHDRAWAL_WAIT = Duration.ofSeconds(1);

  private final Ringfence client;
  private final SessionClaim wanted;
  private final Duration ttl;
  private CompletableFuture<?> withdrawal = CompletableFuture.completedFuture(null);
  private Session session;
  private Route.History history;
  private long attempt;

  Claimant(Ringfence client, SessionClaim wanted, Duration ttl) {
    this.client = client;
    this.wanted = wanted;
    this.ttl = ttl;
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
    Claim claim = client.calls.retry(queuing, this::enqueue);
    Lock lock = null;
    try {
      if (!claim.getOwner()) {
        claim = client.calls.retry(waiting.and(session.ending), this::await);
      }
      if (session.isAlive()) {
        lock = new Lock(client, session, claim, history, use);
      } else {
        String name = wanted.getName().toStringUtf8();
        LOG.warn("a lease of {} ended before the grant of {} arrived", ttl, name);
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
        withdrawal = client.sessions.close(session);
      }
    }
    return lock;
  }

  /** Makes one attempt to open a session with its claim. */
  private Claim enqueue(Route route, Limit limit) throws InterruptedException {
    // The last attempt may hold the lock, which this one would then find taken.
    limit.get(withdrawal);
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
        throw new RingfenceException(Kind.REFUSED, "locks need members of version 0.2.0 or later");
      }
      session = sessions.add(id, ttl, sent);
      history = route.history();
      attempt = 0;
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

  private Claim await(Route route, Limit limit) throws InterruptedException {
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
    var call = session.ending.bind(route.send(Rpc.ACQUIRE, request));
    history = route.history();
    try {
      return limit.get(call).getClaim();
    } finally {
      // Cancelling the call before the next one arrives would cost the claim its place.
      linger(call);
    }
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
