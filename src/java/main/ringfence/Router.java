package ringfence;

import io.grpc.ChannelCredentials;
import io.grpc.ConnectivityState;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.Metadata;
import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import ringfence.v1.ClusterOuterClass.ClusterMembersRequest;
import ringfence.v1.ClusterOuterClass.ClusterMembersResponse;
import ringfence.v1.Common.Consistency;
import ringfence.v1.Common.ResponseHeader;

/**
 * Picks the member for all calls. A doubt only starts a survey: the route stays until another
 * member answers first, so a cluster that is merely slow loses no calls.
 */
final class Router {
  private static final Logger LOG = LoggerFactory.getLogger(Router.class);

  /** While calls are open, their member gets a ping this often, and has this long to answer. */
  static final Duration PING_INTERVAL = Duration.ofSeconds(1);

  /** A probe that takes longer is sent again. Its connection goes on. */
  static final Duration PROBE_TIMEOUT = Duration.ofSeconds(3);

  /** A survey waits this long for the leader after a follower's answer. The leader saves a hop. */
  private static final Duration LEADER_GRACE = Duration.ofMillis(50);

  /** The client moves to another cluster only after its own has been silent this long. */
  private static final Duration SILENCE_BEFORE_MOVE = Duration.ofSeconds(2);

  final AtomicInteger openCalls = new AtomicInteger();
  private final TlsFiles tls;
  private final TokenFile token;
  private final Semaphore doubts = new Semaphore(0);
  private final Map<String, String> problems = new ConcurrentSkipListMap<>();
  private volatile Route current;
  private volatile boolean isSurveyStuck;
  private volatile Ending changed = new Ending();

  // Only the thread of run uses these.
  private final Map<String, Member> members = new HashMap<>();
  private Route.History history;

  private final class Member {
    final String address;
    final boolean isGiven;

    /** The client's cluster has been at this address. */
    boolean wasOwn;

    ChannelCredentials credentials;
    ManagedChannel channel;
    final Traffic traffic = new Traffic();

    /** Connects only when a ping or a renewal is stuck behind a transfer on the channel. */
    ManagedChannel bypass;

    Member(String address, boolean isGiven) {
      this.address = address;
      this.isGiven = isGiven;
      open();
    }

    void open() {
      credentials = tls.current();
      // An idle connection stays, so that a failover doesn't wait for a name server.
      channel = builder().intercept(traffic).idleTimeout(365, TimeUnit.DAYS).build();
      bypass = builder().build();
    }

    ManagedChannelBuilder<?> builder() {
      String target = "dns:///" + address.replace("[", "%5B").replace("]", "%5D");
      return Grpc.newChannelBuilder(target, credentials)
          .proxyDetector(server -> null)
          .disableRetry()
          .disableServiceConfigLookUp()
          .keepAliveTime(10, TimeUnit.SECONDS)
          .keepAliveTimeout(10, TimeUnit.SECONDS);
    }

    void close() {
      bypass.shutdownNow();
      channel.shutdownNow();
    }

    /** Sends no token, because the member may belong to another cluster. */
    CompletableFuture<ClusterMembersResponse> ask(boolean isFresh) {
      if (channel.getState(false) != ConnectivityState.READY && credentials != tls.current()) {
        close();
        open();
      }
      return ask(channel, isFresh);
    }

    CompletableFuture<ClusterMembersResponse> ask(ManagedChannel via, boolean isFresh) {
      // gRPC's own pauses between connections grow to two minutes.
      via.resetConnectBackoff();
      var request =
          ClusterMembersRequest.newBuilder()
              .setConsistency(
                  isFresh ? Consistency.CONSISTENCY_LINEARIZABLE : Consistency.CONSISTENCY_STALE);
      return Rpc.MEMBERS.send(via, new Metadata(), request.build(), header -> {});
    }
  }

  /** A usable member. If its answer is new, it doesn't continue the client's history. */
  private record Finding(Member member, ClusterMembersResponse answer, boolean isNew) {}

  /** Repeats one kind of request. Stale answers show the cluster of a leaderless member. */
  private final class Probe {
    final Member member;
    final boolean isFresh;
    CompletableFuture<ClusterMembersResponse> call;
    Limit due = Limit.of(Duration.ZERO);
    int rounds;
    int silences;

    Probe(Member member, boolean isFresh) {
      this.member = member;
      this.isFresh = isFresh;
    }

    /** Returns an answer that has arrived, or null. */
    ClusterMembersResponse poll(Semaphore arrivals) {
      if (call != null && call.isDone()) {
        final ClusterMembersResponse answer = call.exceptionally(this::note).join();
        call = null;
        silences = 0;
        due = Limit.of(Limit.backoff(++rounds));
        return answer;
      }
      if (due.isOver()) {
        // gRPC would wait for ever for a silent member's half of the handshake.
        if (cancel()
            && ++silences % 10 == 0
            && !isFresh
            && member.channel.getState(false) == ConnectivityState.CONNECTING) {
          member.close();
          member.open();
        }
        call = member.ask(isFresh);
        call.whenComplete((answer, error) -> arrivals.release());
        due = Limit.of(PROBE_TIMEOUT);
      }
      return null;
    }

    boolean cancel() {
      return call != null && call.cancel(false);
    }

    ClusterMembersResponse note(Throwable error) {
      problems.put(member.address, Failure.of(error).diagnose(history == null));
      return null;
    }
  }

  Router(List<String> addresses, TlsFiles tls, TokenFile token) {
    this.tls = tls;
    this.token = token;
    addresses.forEach(one -> members.computeIfAbsent(one, address -> new Member(address, true)));
  }

  /** Returns the route, or null if there is none now. */
  Route route() {
    Route route = current;
    return route == null || route.ending().isOver() ? null : route;
  }

  /** Waits for a route, and returns null at the limit. */
  Route route(Limit limit) throws InterruptedException {
    while (!limit.isOver()) {
      Ending change = changed;
      Route route = route();
      if (route != null) {
        return route;
      }
      limit.and(change).sleep();
    }
    return null;
  }

  boolean hasOutage() {
    return route() == null || isSurveyStuck;
  }

  /** Returns whether the route is in no doubt, and carries a transfer. */
  boolean isBusy(Duration within) {
    Route route = route();
    return route != null && problems.isEmpty() && route.traffic().isBusy(within);
  }

  void doubt() {
    doubts.release();
  }

  /** Describes each member while a survey finds none that works. Otherwise returns "". */
  String trouble() {
    return String.join(
        "; ",
        problems.entrySet().stream().map(one -> one.getKey() + ": " + one.getValue()).toList());
  }

  void run() throws InterruptedException {
    try {
      while (true) {
        Finding found = new Survey().run();
        adopt(found);
        supervise(found);
        Limit.of(Limit.backoff(0)).sleep();
      }
    } finally {
      members.values().forEach(Member::close);
      for (Member member : members.values()) {
        member.channel.awaitTermination(1, TimeUnit.SECONDS);
        member.bypass.awaitTermination(1, TimeUnit.SECONDS);
      }
    }
  }

  /** Returns when there is a reason to look for another member. */
  private void supervise(Finding found) throws InterruptedException {
    while (route() != null && !doubts.tryAcquire(PING_INTERVAL.toNanos(), TimeUnit.NANOSECONDS)) {
      if (openCalls.get() > 0) {
        long floor = history.revision.get();
        var ping = found.member.ask(true);
        Limit limit = Limit.of(PING_INTERVAL);
        if (!limit.await(ping) && isBusy(PING_INTERVAL)) {
          ping.cancel(false);
          ping = found.member.ask(found.member.bypass, true);
          limit = Limit.of(PROBE_TIMEOUT, current.ending());
        }
        try {
          var answer = limit.get(ping);
          current.accept(answer.getHeader());
          if (answer.getLeader() != found.answer.getLeader()
              || answer.getHeader().getRevision() < floor) {
            return;
          }
        } catch (StatusRuntimeException failed) {
          ping.cancel(false);
          return;
        }
      }
    }
  }

  /** Asks all members until one shows a majority. */
  private final class Survey {
    final long floor = history == null ? 0 : history.revision.get();
    final List<Probe> probes = new ArrayList<>();
    Limit silence = Limit.of(SILENCE_BEFORE_MOVE);
    final Limit warning = Limit.of(PROBE_TIMEOUT);
    Limit grace = Limit.until();
    Finding best;

    Finding run() throws InterruptedException {
      for (Member member : members.values()) {
        problems.put(member.address, "no answer");
        probes.addAll(List.of(new Probe(member, true), new Probe(member, false)));
      }
      var arrivals = new Semaphore(1);
      while (!grace.isOver()) {
        arrivals.tryAcquire(25, TimeUnit.MILLISECONDS);
        for (Probe probe : probes) {
          ClusterMembersResponse answer = probe.poll(arrivals);
          if (answer != null) {
            judge(probe, answer);
          }
        }
        if (warning.isOver() && best == null && !isSurveyStuck) {
          LOG.warn("no member with a majority answers: {}", trouble());
          isSurveyStuck = true;
        }
      }
      probes.forEach(Probe::cancel);
      return best;
    }

    void judge(Probe probe, ClusterMembersResponse answer) {
      Member member = probe.member;
      ResponseHeader header = answer.getHeader();
      boolean isOwn = history != null && history.includes(header);
      if (isOwn) {
        silence = Limit.of(SILENCE_BEFORE_MOVE);
        member.wasOwn = true;
      } else if (history != null) {
        problems.put(member.address, "belongs to another cluster");
        // A stray endpoint must never take over.
        boolean isHeir =
            member.wasOwn || member.isGiven && header.getClusterId() == history.cluster;
        if (!isHeir || !silence.isOver()) {
          return;
        }
      }
      boolean isLeader = answer.getLeader() == header.getNodeId();
      boolean isCurrent = current != null && current.channel() == member.channel;
      if (probe.isFresh && (best == null || isLeader || isCurrent && !grace.isOver())) {
        best = new Finding(member, answer, !isOwn || header.getRevision() < floor);
        grace = grace.atMost(isLeader ? Duration.ZERO : LEADER_GRACE);
      }
    }
  }

  private void adopt(Finding found) {
    Member member = found.member;
    if (found.isNew) {
      if (history != null) {
        LOG.warn("the cluster at {} was replaced or went back", member.address);
      }
      history = new Route.History(found.answer.getHeader().getClusterId());
    }
    history.note(found.answer.getHeader());
    problems.clear();
    isSurveyStuck = false;
    final Route old = route();
    if (old == null || old.channel() != member.channel || found.isNew) {
      var ending = new Ending();
      ending.add(this::doubt);
      // gRPC would reconnect by itself, perhaps to another cluster.
      member.channel.notifyWhenStateChanged(
          ConnectivityState.READY, () -> ending.end("the connection broke"));
      current =
          new Route(
              member.address,
              member.channel,
              member.bypass,
              member.traffic,
              history,
              token,
              ending);
      Ending change = changed;
      changed = new Ending();
      change.end("there is a new route");
      if (old != null) {
        old.ending().end("another member answered first");
      }
    }
    doubts.drainPermits();
    learnMembers(found);
  }

  private void learnMembers(Finding found) {
    found.member.wasOwn = true;
    var unlisted = new HashSet<>(members.values());
    // Only the member that issued a machine token accepts it.
    boolean discovers = !token.current().startsWith("rfm.");
    for (var listed : found.answer.getMembersList()) {
      String address = listed.getClientAddress();
      Member known = members.get(address);
      if (known != null) {
        known.wasOwn |= known.isGiven;
        unlisted.remove(known);
      } else if (discovers) {
        try {
          members.put(address, new Member(address, false));
          doubt(); // The new member may be the leader.
        } catch (IllegalArgumentException error) {
          LOG.warn("skipping the member at {}: {}", address, error.getMessage());
        }
      }
    }
    for (Member member : unlisted) {
      if (!member.isGiven && member != found.member) {
        members.remove(member.address).close();
      }
    }
  }
}
