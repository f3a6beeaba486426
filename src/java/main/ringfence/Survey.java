package ringfence;

import io.grpc.ConnectivityState;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import ringfence.v1.ClusterOuterClass.ClusterMembersResponse;
import ringfence.v1.Common.ResponseHeader;

/**
 * Asks every address of every host until a member shows a majority. Each round looks the names up
 * again and dials again, because a balancer may send a new connection to a better member.
 */
final class Survey {
  /** Rounds grow from the first length to the last, so that an outage causes few handshakes. */
  private static final Duration ROUND_MIN = Duration.ofMillis(500);

  private static final Duration ROUND_MAX = Duration.ofSeconds(3);

  /** A survey waits this long for the leader after a follower's answer. The leader saves a hop. */
  private static final Duration LEADER_GRACE = Duration.ofMillis(50);

  /** The client moves to another cluster only after its own has been silent this long. */
  private static final Duration SILENCE_BEFORE_MOVE = Duration.ofSeconds(2);

  /** A usable member. If its answer is new, it doesn't continue the client's history. */
  record Finding(Link link, ClusterMembersResponse answer, boolean isNew) {}

  private final Collection<Host> hosts;
  private final TlsFiles tls;
  private final Map<String, String> problems;
  private final Route.History history;
  private final Route last;
  private final Link current;
  private final long floor;
  private final Semaphore arrivals = new Semaphore(0);
  private final Map<Link, List<Probe>> probes = new HashMap<>();

  /** These have answered in this round from a member's own address, so dialing again is useless. */
  private final Set<Link> settled = new HashSet<>();

  private Limit silence = Limit.of(SILENCE_BEFORE_MOVE);
  private Limit grace = Limit.until();
  private Finding best;

  /** Takes the last route, or null. It describes each address that fails in {@code problems}. */
  Survey(Collection<Host> hosts, TlsFiles tls, Map<String, String> problems, Route last) {
    this.hosts = hosts;
    this.tls = tls;
    this.problems = problems;
    this.last = last;
    history = last == null ? null : last.history();
    current = last == null ? null : last.link();
    floor = history == null ? 0 : history.revision.get();
  }

  /** Calls {@code onStuck} once if the search takes long. */
  Finding run(Runnable onStuck) throws InterruptedException {
    Limit warning = Limit.of(Router.PROBE_TIMEOUT);
    Duration length = ROUND_MIN;
    long answers = current == null ? 0 : current.answers.get();
    try {
      for (boolean redials = false; !grace.isOver(); redials = best == null) {
        beginRound(redials);
        for (Limit round = Limit.of(length); !round.isOver() && !grace.isOver(); ) {
          hosts.forEach(this::poll);
          if (warning.isOver() && best == null) {
            onStuck.run();
            warning = Limit.until();
          }
          arrivals.tryAcquire(grace.isOver() ? 0 : 25, TimeUnit.MILLISECONDS);
        }
        length = length.compareTo(ROUND_MAX) < 0 ? length.plus(length.dividedBy(4)) : length;
      }
      boolean stays = isTwin(best) && current.answers.get() > answers;
      return stays ? new Finding(current, best.answer, false) : best;
    } finally {
      probes.values().forEach(pair -> pair.forEach(Probe::cancel));
    }
  }

  private void beginRound(boolean redials) {
    for (Host host : hosts) {
      host.lookUp(arrivals::release);
      for (Link link : host.links) {
        boolean isInUse = link == current || best != null && link == best.link;
        boolean isOutdated =
            link.channel.getState(false) == ConnectivityState.READY
                ? !isInUse && !host.ips.contains(link.ip)
                : link.credentials != tls.current() || !host.ips.contains(link.ip);
        if (isOutdated) {
          host.drop(link);
          problems.remove(link.toString());
        }
      }
      for (String ip : host.ips) {
        if (redials && host.linksTo(ip).stream().noneMatch(settled::contains)) {
          dial(host, ip);
        }
      }
    }
    probes.keySet().removeIf(link -> !link.host.links.contains(link));
    settled.clear();
  }

  private void dial(Host host, String ip) {
    try {
      host.dial(ip, tls);
      if (!ip.equals(host.name)) {
        problems.remove(host.address);
      }
    } catch (RuntimeException error) {
      problems.put(host.address, Failure.diagnoseChannel(error));
    }
  }

  private void poll(Host host) {
    List<String> ips = host.ips;
    if (ips.isEmpty()) {
      problems.put(host.address, host.lookupProblem);
    }
    ips.stream().filter(ip -> host.linksTo(ip).isEmpty()).forEach(ip -> dial(host, ip));
    for (Link link : host.links) {
      problems.putIfAbsent(link.toString(), "no answer");
      probes
          .computeIfAbsent(link, key -> List.of(new Probe(link, true), new Probe(link, false)))
          .forEach(Probe::poll);
    }
  }

  private void judge(Link link, boolean isFresh, ClusterMembersResponse answer) {
    if (link.isDirect(answer)) {
      settled.add(link);
    }
    Host host = link.host;
    ResponseHeader header = answer.getHeader();
    boolean isOwn = history != null && history.includes(header);
    if (isOwn) {
      silence = Limit.of(SILENCE_BEFORE_MOVE);
      host.wasOwn = true;
    } else if (history != null) {
      problems.put(link.toString(), "belongs to another cluster");
      // A stray endpoint must never take over.
      boolean isHeir = host.wasOwn || host.isGiven && header.getClusterId() == history.cluster;
      if (!isHeir || !silence.isOver()) {
        return;
      }
    }
    boolean isLeader = answer.getLeader() == header.getNodeId();
    var found = new Finding(link, answer, !isOwn || header.getRevision() < floor);
    if (isFresh && isTwin(found)) {
      if (best == null || !isTwin(best) && best.link != current) {
        best = found;
        grace = Limit.of(ROUND_MIN);
      }
    } else if (isFresh && (best == null || isLeader || link == current && !grace.isOver())) {
      best = found;
      grace = grace.atMost(isLeader ? Duration.ZERO : LEADER_GRACE);
    }
  }

  /**
   * Returns whether the route's own member has answered on another link. The route then gets a
   * moment to show that it is only slow: a move would add all its calls to the member's load.
   */
  private boolean isTwin(Finding found) {
    return last != null
        && !last.ending().isOver()
        && !found.isNew
        && found.link != current
        && found.answer.getHeader().getNodeId() == last.member();
  }

  /** Repeats one kind of request. Stale answers show the cluster of a leaderless member. */
  private final class Probe {
    final Link link;
    final boolean isFresh;
    CompletableFuture<ClusterMembersResponse> call;
    Limit due = Limit.of(Duration.ZERO);
    int rounds;

    Probe(Link link, boolean isFresh) {
      this.link = link;
      this.isFresh = isFresh;
    }

    void poll() {
      if (call != null && call.isDone()) {
        final ClusterMembersResponse answer = call.exceptionally(this::note).join();
        call = null;
        due = Limit.of(Limit.backoff(++rounds));
        if (answer != null) {
          judge(link, isFresh, answer);
        }
      } else if (due.isOver()) {
        cancel();
        call = link.ask(link.channel, isFresh);
        call.whenComplete((answer, error) -> arrivals.release());
        due = Limit.of(Router.PROBE_TIMEOUT);
      }
    }

    void cancel() {
      if (call != null) {
        call.cancel(false);
      }
    }

    ClusterMembersResponse note(Throwable error) {
      link.host.hasFailed = true;
      problems.put(link.toString(), Failure.of(error).diagnose(history == null));
      return null;
    }
  }
}
