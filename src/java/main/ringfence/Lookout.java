package ringfence;

import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import ringfence.v1.ClusterOuterClass.ClusterMembersResponse;

/**
 * Asks the other members who leads, while calls are slow. A frozen leader breaks no connection, and
 * a ping would notice it only seconds after the election. A route to a follower needs this too,
 * because that member may win an election unnoticed.
 */
final class Lookout {
  /** A call is slow after this time without an answer: half the shortest default election. */
  private static final Duration SLOW_AFTER = Duration.ofMillis(150);

  /** The lookout asks at most this often, and waits this long for the answer. */
  private static final Duration ASK_INTERVAL = Duration.ofMillis(200);

  /** An older call causes no more questions, because it may be a long wait. The pings cover it. */
  private static final Duration YOUNG_FOR = Duration.ofSeconds(2);

  /** The router chose the route in this term. */
  private record Choice(Route route, long term) {}

  /** A call, without its answer, which may be large. */
  private static final class Call {
    final Route route;
    final Limit quick = Limit.of(SLOW_AFTER);
    final Limit young = Limit.of(YOUNG_FOR);
    volatile boolean isDone;

    Call(Route route) {
      this.route = route;
    }
  }

  private final Collection<Host> hosts;

  /** The oldest call comes first. A timer for each call would wake a thread for each. */
  private final BlockingQueue<Call> calls = new LinkedBlockingQueue<>();

  private volatile Choice choice;
  private int turn;

  Lookout(Collection<Host> hosts) {
    this.hosts = hosts;
  }

  /** Takes the router's route, and the term that its member knows. */
  void follow(Route route, long term) {
    choice = new Choice(route, term);
  }

  /** Notes a call that has just been sent, and returns its future. */
  <A> CompletableFuture<A> track(Route route, CompletableFuture<A> answer) {
    var call = new Call(route);
    answer.whenComplete((value, error) -> call.isDone = true);
    calls.add(call);
    return answer;
  }

  /** Ends the route when another member has won an election, so that all calls and streams move. */
  void run() throws InterruptedException {
    while (true) {
      Call call = calls.take();
      if (!call.isDone) {
        call.quick.sleep();
      }
      for (Choice known = choice; waitsFor(call, known); known = choice) {
        Limit round = Limit.of(ASK_INTERVAL);
        if (findsSuccessor(known, round)) {
          known.route.ending().end("another member leads now");
        } else {
          round.sleep();
        }
      }
    }
  }

  private static boolean waitsFor(Call call, Choice known) {
    return !call.isDone
        && !call.young.isOver()
        && known != null
        && known.route == call.route
        && !call.route.ending().isOver();
  }

  /** Judges the first answer. Members take turns, because one may be cut off with the leader. */
  private boolean findsSuccessor(Choice known, Limit round) throws InterruptedException {
    Route route = known.route;
    List<Link> others =
        hosts.stream()
            .flatMap(host -> host.links.stream())
            .filter(link -> !link.target.equals(route.link().target))
            .toList();
    for (int tries = 0; tries < others.size() && !round.isOver(); tries++) {
      turn = (turn + 1) % others.size();
      ClusterMembersResponse answer = ask(others.get(turn), round);
      if (answer != null && route.history().includes(answer.getHeader())) {
        return answer.getHeader().getTerm() > known.term
            && answer.getLeader() != 0
            && answer.getLeader() != route.member();
      }
    }
    return false;
  }

  /** Returns null if the member doesn't answer. */
  private static ClusterMembersResponse ask(Link link, Limit limit) throws InterruptedException {
    var question = link.ask(link.channel, false);
    try {
      return limit.get(question);
    } catch (StatusRuntimeException failed) {
      return null;
    } finally {
      question.cancel(false);
    }
  }
}
