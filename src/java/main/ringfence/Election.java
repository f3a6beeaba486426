package ringfence;

import com.google.protobuf.ByteString;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import ringfence.RingfenceException.Kind;
import ringfence.v1.ElectionOuterClass.ElectionLeaderRequest;
import ringfence.v1.ElectionOuterClass.ElectionLeaderResponse;
import ringfence.v1.ElectionOuterClass.ElectionObserveRequest;
import ringfence.v1.LockOuterClass.LockDescribeRequest;

/** Picks one leader among its candidates, in the order of their arrival. It is immutable. */
public final class Election {
  private static final Logger LOG = LoggerFactory.getLogger(Election.class);

  private final Calls calls;
  private final ByteString name;
  private final LockRequest request;

  Election(Calls calls, ByteString name, LockRequest request) {
    this.calls = calls;
    this.name = name;
    this.request = request;
  }

  /** Sets how long this candidate's leadership outlives its death; by default 10 seconds. */
  public Election withTtl(Duration ttl) {
    return new Election(calls, name, request.withTtl(ttl));
  }

  /** Ends each term this long after it began; see {@link LockRequest#withMaxHold}. */
  public Election withMaxHold(Duration limit) {
    return new Election(calls, name, request.withMaxHold(limit));
  }

  /** Returns a candidate that campaigns in the background once it is started. */
  public LeaderLatch latch(String id) {
    return new LeaderLatch(calls, this, request.withValue(id).claimant(), id);
  }

  /**
   * Campaigns, and runs the work in this thread in each term. After a loss it waits for the work to
   * return, logs its exception, and campaigns again, through any outage. If the work returns or
   * throws while it still leads, this method resigns and does the same. But {@code UNAVAILABLE},
   * {@code UNKNOWN_OUTCOME} and {@code LOCK_LOST}, as from a nested lock, end only the term, unless
   * the same lock's loss has ended the term before.
   *
   * @throws RingfenceException if the client closes, or the cluster refuses the candidate's first
   *     claim. Later refusals are logged, and the campaign goes on
   */
  public <E extends Exception> void lead(String id, Work<E> work) throws E, InterruptedException {
    Objects.requireNonNull(work, "work");
    Claimant claimant = request.withValue(id).claimant();
    var setback = new AtomicReference<Throwable>();
    while (true) {
      Lock term = claimant.campaign(Limit.until(calls.open), Lock.Use.SCOPED);
      Throwable earlier = setback.getAndSet(null);
      LockLostException loss = term.<E>run(held -> setback.set(serve(held, work, earlier)));
      if (loss == null && setback.get() == null) {
        return;
      }
      if (!calls.open.isOver()) {
        LOG.warn("a term of leadership ended", loss == null ? setback.get() : loss);
      }
      if (loss == null) {
        // The work may fail at once in each term.
        Limit.of(Claimant.REFUSAL_PAUSE, calls.open).sleep();
      }
    }
  }

  /** Runs the work, and returns the outage or the inner loss that has ended it, or null. */
  private static <E extends Exception> Throwable serve(Lock term, Work<E> work, Throwable earlier)
      throws E, InterruptedException {
    try {
      work.run(term);
      return null;
    } catch (Exception error) {
      Throwable cause = error;
      while (cause instanceof ExecutionException || cause instanceof CompletionException) {
        cause = cause.getCause();
      }
      // A failed clean-up may have replaced the InterruptedException that stops the service.
      if (term.isLost() || !isSetback(cause, earlier) || Interrupter.innermost().wasCancelled()) {
        throw error;
      }
      return cause;
    }
  }

  private static boolean isSetback(Throwable error, Throwable earlier) {
    if (error instanceof LockLostException loss && earlier instanceof LockLostException last) {
      // No new term brings back a lock that was taken outside the campaign.
      return loss.session != last.session;
    }
    return error instanceof RingfenceException own
        && List.of(Kind.UNAVAILABLE, Kind.UNKNOWN_OUTCOME, Kind.LOCK_LOST).contains(own.kind());
  }

  /** Returns the current leader, if there is one. */
  public Optional<Participant> leader() throws InterruptedException {
    return leaderOf(
        calls.call(
            calls.request(), Rpc.LEADER, ElectionLeaderRequest.newBuilder().setName(name).build()));
  }

  /** Returns the leader, and then up to 1000 waiting candidates in order. */
  public List<Participant> participants() throws InterruptedException {
    var queue =
        calls.call(
            calls.request(), Rpc.DESCRIBE, LockDescribeRequest.newBuilder().setName(name).build());
    var claims = new ArrayList<>(queue.getOwnersList());
    claims.addAll(queue.getWaitersList());
    return claims.stream().map(Participant::of).toList();
  }

  /** Yields the leader now and after each change. It may skip short terms. */
  public Feed<Optional<Participant>> observe() throws InterruptedException {
    return new Leaders().start();
  }

  private static Optional<Participant> leaderOf(ElectionLeaderResponse answer) {
    return answer.hasLeader() ? Optional.of(Participant.of(answer.getLeader())) : Optional.empty();
  }

  private final class Leaders
      extends Follower<ElectionObserveRequest, ElectionLeaderResponse, Optional<Participant>> {
    private Participant last;

    Leaders() {
      super(Election.this.calls, Rpc.OBSERVE);
    }

    @Override
    ElectionObserveRequest resume(Route route, Limit limit) {
      return ElectionObserveRequest.newBuilder().setName(name).build();
    }

    /** The stream has no heartbeat, but a new one begins with the current leader. */
    @Override
    boolean isStuck(Stream<ElectionObserveRequest, ElectionLeaderResponse> silent, Duration time) {
      return silent.route.link().host.isBalanced && silent.isSilentFor(time.multipliedBy(2));
    }

    @Override
    void handle(ElectionLeaderResponse message, Route route, Limit limit) {
      Participant now = Participant.of(message.getLeader());
      if (!now.equals(last)) {
        last = now;
        items.add(leaderOf(message));
      }
    }
  }
}
