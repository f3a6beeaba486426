package ringfence;

import com.google.protobuf.ByteString;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Predicate;
import ringfence.v1.ElectionOuterClass.ElectionLeaderRequest;
import ringfence.v1.ElectionOuterClass.ElectionLeaderResponse;
import ringfence.v1.ElectionOuterClass.ElectionObserveRequest;
import ringfence.v1.LockOuterClass.LockDescribeRequest;

/** Picks one leader among its candidates, in the order of their arrival. It is immutable. */
public final class Election {
  private final Calls calls;
  private final ByteString name;
  private final LockRequest request;

  /** Null unless the campaign keeps going. */
  private final Predicate<? super Exception> keepsGoing;

  Election(
      Calls calls, ByteString name, LockRequest request, Predicate<? super Exception> keepsGoing) {
    this.calls = calls;
    this.name = name;
    this.request = request;
    this.keepsGoing = keepsGoing;
  }

  /** Sets how long this candidate's leadership outlives its death; by default 10 seconds. */
  public Election withTtl(Duration ttl) {
    return new Election(calls, name, request.withTtl(ttl), keepsGoing);
  }

  /** Ends each term this long after it began; see {@link LockRequest#withMaxHold}. */
  public Election withMaxHold(Duration limit) {
    return new Election(calls, name, request.withMaxHold(limit), keepsGoing);
  }

  /** Ends a term whose work makes no progress; see {@link LockRequest#withMaxIdle}. */
  public Election withMaxIdle(Duration limit) {
    return new Election(calls, name, request.withMaxIdle(limit), keepsGoing);
  }

  /**
   * Goes on after the work has returned, and after anything that it throws. The candidate resigns,
   * and campaigns again after a pause that failures grow from 0.5 to 5 seconds. An interrupt of the
   * campaign's own thread still ends the campaign. A latch runs no work, and always goes on.
   */
  public Election keepGoing() {
    return keepGoingIf(error -> true);
  }

  /**
   * Like {@link #keepGoing}, but asks about each exception that would end the campaign. The
   * candidate has resigned by then. If the answer is false, the campaign throws the exception. An
   * {@link Error} arrives as the cause of an {@link java.util.concurrent.ExecutionException}.
   */
  public Election keepGoingIf(Predicate<? super Exception> decide) {
    return new Election(calls, name, request, Objects.requireNonNull(decide, "decide"));
  }

  /** Returns a candidate that campaigns in the background once it is started. */
  public LeaderLatch latch(String id) {
    return new LeaderLatch(calls, this, request.withValue(id).claimant(), id);
  }

  /** Returns a candidate that works like {@link #lead}, with a state and a graceful stop. */
  public Campaign campaign(String id) {
    return new Campaign(calls, request.withValue(id).claimant(), keepsGoing);
  }

  /**
   * Campaigns, and runs the work in this thread in each term. After a loss it waits for the work to
   * return, logs its exception, and campaigns again, through any outage. If the work returns or
   * throws while it still leads, this method resigns and does the same, unless {@link #keepGoing}
   * or {@link #keepGoingIf} is set. {@code UNAVAILABLE}, {@code UNKNOWN_OUTCOME}, a refused login
   * and {@code LOCK_LOST}, as from a nested lock, always end only the term, unless the same lock's
   * loss has ended the term before.
   *
   * @throws RingfenceException if the client closes; if the work then fails, that is the cause.
   *     Also if the cluster refuses the candidate's first claim, except for a stale login or a full
   *     cluster. Later refusals are logged, and the campaign goes on
   */
  public <E extends Exception> void lead(String id, Work<E> work) throws E, InterruptedException {
    campaign(id).run(work);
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
