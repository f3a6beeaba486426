package ringfence;

import io.grpc.ManagedChannel;
import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import ringfence.v1.ClusterOuterClass.ClusterMembersResponse;

/** Asks a route's member to show a majority, and asks the others too if it stays silent. */
final class Check implements AutoCloseable {
  /** A check counts a silence in these steps. So a pause of the client itself counts as one. */
  private static final Duration STEP = Duration.ofMillis(25);

  /** After another member has passed, the suspect has as long as that took, within these bounds. */
  private static final long GRACE_MS_MIN = 100;

  private static final long GRACE_MS_MAX = 1000;

  /** A transfer counts as a sign of life for this long, which covers a packet lost twice. */
  private static final Duration STALL_MAX = Duration.ofMillis(700);

  private final Route route;
  private final ClusterMembersResponse chosen;
  private final List<Witness> witnesses;
  private final Semaphore wakeUps;
  private final long floor;

  private CompletableFuture<ClusterMembersResponse> ping;
  private Limit pingLimit;
  private boolean isOnBypass;
  private long signsOfLife;
  private long silenceMs;

  /** The length of the silence at which the grace ends. */
  private long silenceMsMax = Long.MAX_VALUE;

  /** Takes the answer for which the router chose the route. Each answer releases a wake-up. */
  Check(Route route, ClusterMembersResponse chosen, List<Link> others, Semaphore wakeUps) {
    this.route = route;
    this.chosen = chosen;
    this.wakeUps = wakeUps;
    witnesses = others.stream().map(Witness::new).toList();
    floor = route.history().revision.get();
    signsOfLife = route.health().signsOfLife.get();
    ping = ask(route.link(), route.link().channel);
    pingLimit = Limit.of(Router.PING_INTERVAL);
  }

  /** Returns whether the member is healthy. Ends the route if another has won an election. */
  boolean passes(BooleanSupplier isAbandoned) throws InterruptedException {
    final long signsBefore = signsOfLife;
    boolean asksOthers = false;
    for (Limit step = Limit.of(STEP); !ping.isDone(); ) {
      if (step.isOver()) {
        step = Limit.of(STEP);
        long signs = route.health().signsOfLife.get();
        silenceMs = signs == signsOfLife ? silenceMs + STEP.toMillis() : 0;
        signsOfLife = signs;
      }
      if (asksOthers |= silenceMs >= Lookout.SLOW_AFTER.toMillis()) {
        witnesses.forEach(Witness::poll);
      }
      boolean isGraceOver = silenceMs >= silenceMsMax && !route.link().traffic.isBusy(STALL_MAX);
      if (isAbandoned.getAsBoolean() || isGraceOver) {
        return false;
      } else if (pingLimit.isOver() && !triesBypass()) {
        // A member that still shows life is only slow. A survey would add to its load.
        return signsOfLife != signsBefore && silenceMs < Router.PING_INTERVAL.toMillis() / 2;
      }
      wakeUps.tryAcquire(step.nanosLeft(), TimeUnit.NANOSECONDS);
    }
    try {
      ClusterMembersResponse answer = pingLimit.get(ping);
      route.accept(answer.getHeader());
      return answer.getLeader() == chosen.getLeader() && answer.getHeader().getRevision() >= floor;
    } catch (StatusRuntimeException failed) {
      return false;
    }
  }

  /** Repeats the ping on a second connection, if it may be stuck behind a transfer. */
  private boolean triesBypass() {
    if (isOnBypass || !route.link().traffic.isBusy(Router.PING_INTERVAL)) {
      return false;
    }
    isOnBypass = true;
    ping.cancel(false);
    ping = ask(route.link(), route.link().bypass);
    pingLimit = Limit.of(Router.PROBE_TIMEOUT);
    return true;
  }

  private CompletableFuture<ClusterMembersResponse> ask(Link link, ManagedChannel via) {
    var call = link.ask(via, true);
    call.whenComplete((answer, error) -> wakeUps.release());
    return call;
  }

  @Override
  public void close() {
    ping.cancel(false);
    witnesses.stream().filter(one -> one.call != null).forEach(one -> one.call.cancel(false));
  }

  /**
   * Asks another member until it shows a majority. Such a read waits for the end of an election, so
   * it is the quickest way to learn of a successor.
   */
  private final class Witness {
    final Link link;
    CompletableFuture<ClusterMembersResponse> call;
    long sentAt;
    Limit pause = Limit.of(Duration.ZERO);
    int failures;

    Witness(Link link) {
      this.link = link;
    }

    void poll() {
      if (call == null && pause.isOver()) {
        sentAt = System.nanoTime();
        call = ask(link, link.channel);
      } else if (call != null && call.isDone()) {
        ClusterMembersResponse answer = call.exceptionally(error -> null).join();
        call = null;
        if (answer != null && route.history().includes(answer.getHeader())) {
          pause = Limit.until();
          judge(answer);
        } else {
          pause = Limit.of(Duration.ofMillis(GRACE_MS_MIN << failures++));
        }
      }
    }

    void judge(ClusterMembersResponse answer) {
      if (answer.getHeader().getTerm() > chosen.getHeader().getTerm()
          && answer.getLeader() != 0
          && answer.getLeader() != route.member()) {
        route.ending().end("another member leads now");
      } else if (silenceMsMax == Long.MAX_VALUE) {
        long tookMs = TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - sentAt);
        silenceMsMax = silenceMs + Math.min(Math.max(tookMs, GRACE_MS_MIN), GRACE_MS_MAX);
      }
    }
  }
}
