package ringfence;

import io.grpc.ConnectivityState;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import ringfence.Survey.Finding;

/**
 * Picks the member for all calls. A doubt only starts a survey: the route stays until another
 * member answers first, so a cluster that is merely slow loses no calls.
 */
final class Router {
  private static final Logger LOG = LoggerFactory.getLogger(Router.class);

  /**
   * While calls are open and no heartbeats flow, the member gets a ping this often. It has this
   * long to answer one.
   */
  static final Duration PING_INTERVAL = Duration.ofSeconds(1);

  /** A probe that takes longer is sent again. Its connection goes on. */
  static final Duration PROBE_TIMEOUT = Duration.ofSeconds(3);

  final AtomicInteger openCalls = new AtomicInteger();
  private final TlsFiles tls;
  private final TokenFile token;
  private final Map<String, String> problems = new ConcurrentSkipListMap<>();
  private volatile Route current;
  private volatile boolean isSurveyStuck;
  private volatile Ending changed = new Ending();

  private final Map<String, Host> hosts = new ConcurrentHashMap<>();
  final Lookout lookout = new Lookout();
  final SlowCalls slowCalls = new SlowCalls();
  final Heartbeats heartbeats = new Heartbeats();

  /** Links of former routes, whose last calls may still be open. */
  private final Set<Link> retired = ConcurrentHashMap.newKeySet();

  Router(List<String> addresses, TlsFiles tls, TokenFile token) {
    this.tls = tls;
    this.token = token;
    addresses.forEach(one -> hosts.put(one, new Host(one, true)));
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
      limit.and(change).atMost(PING_INTERVAL).sleep();
    }
    return null;
  }

  /** Waits for the first route, unless there has been one or every host has failed. */
  void awaitFirstRoute(Limit limit) throws InterruptedException {
    while (current == null
        && !limit.isOver()
        && hosts.values().stream().anyMatch(host -> !host.hasFailed)) {
      route(limit.atMost(Lookout.SLOW_AFTER));
    }
  }

  boolean hasOutage() {
    return route() == null || isSurveyStuck;
  }

  /** Returns whether the route is in no doubt, and carries a transfer. */
  boolean isBusy(Duration within) {
    Route route = route();
    return route != null && problems.isEmpty() && route.link().traffic.isBusy(within);
  }

  void doubt() {
    lookout.doubt();
  }

  /** Describes each member while a survey finds none that works. Otherwise returns "". */
  String trouble() {
    return String.join(
        "; ",
        problems.entrySet().stream().map(one -> one.getKey() + ": " + one.getValue()).toList());
  }

  void run(Calls calls) throws InterruptedException {
    while (true) {
      Finding found = new Survey(hosts.values(), tls, problems, current).run(this::warn);
      Route last = current;
      adopt(found);
      learnHosts(found);
      prune(found.link(), last, calls);
      lookout.run(this, current, found);
      Limit.of(Limit.backoff(0)).sleep();
    }
  }

  /** Call it after {@link #run} has ended. */
  void close() throws InterruptedException {
    hosts.values().forEach(host -> retired.addAll(host.links));
    retired.forEach(Link::close);
    Limit limit = Limit.of(PING_INTERVAL);
    for (Link link : retired) {
      link.channel.awaitTermination(limit.nanosLeft(), TimeUnit.NANOSECONDS);
      link.bypass.awaitTermination(limit.nanosLeft(), TimeUnit.NANOSECONDS);
      link.crowd.awaitTermination(limit.nanosLeft(), TimeUnit.NANOSECONDS);
    }
  }

  private void warn() {
    LOG.warn("no member with a majority answers: {}", trouble());
    isSurveyStuck = true;
  }

  /** Returns the links to the other members. */
  List<Link> linksBeside(Route route) {
    return hosts.values().stream()
        .flatMap(host -> host.links.stream())
        .filter(link -> !link.target.equals(route.link().target))
        .toList();
  }

  private void adopt(Finding found) {
    Link link = found.link();
    var header = found.answer().getHeader();
    if (found.isNew() && current != null) {
      LOG.warn("the cluster at {} was replaced or went back", link);
    }
    var history = found.isNew() ? new Route.History(header.getClusterId()) : current.history();
    history.note(header);
    problems.clear();
    isSurveyStuck = false;
    final Route old = route();
    if (old == null || old.link() != link || found.isNew()) {
      var ending = new Ending();
      ending.add(this::doubt);
      // gRPC would reconnect by itself, perhaps to another cluster.
      link.channel.notifyWhenStateChanged(
          ConnectivityState.READY, () -> ending.end("the connection broke"));
      boolean isDirect = link.isDirect(found.answer());
      long member = header.getNodeId();
      var health = new Route.Health();
      current = new Route(link, member, isDirect, history, token, ending, health, slowCalls);
      Ending change = changed;
      changed = new Ending();
      change.end("there is a new route");
      if (old != null) {
        old.ending().end("another member answered first");
      }
    }
    lookout.clearDoubts();
  }

  private void learnHosts(Finding found) {
    Host used = found.link().host;
    used.wasOwn = true;
    var unlisted = new HashSet<>(hosts.values());
    // Only the member that issued a machine token accepts it.
    boolean discovers = !token.current().startsWith("rfm.");
    for (var listed : found.answer().getMembersList()) {
      String address = listed.getClientAddress();
      Host known = hosts.get(address);
      if (known != null) {
        known.wasOwn |= known.isGiven;
        unlisted.remove(known);
      } else if (discovers) {
        hosts.put(address, new Host(address, false));
        doubt(); // The new member may be the leader.
      }
    }
    for (Host host : unlisted) {
      if (!host.isGiven && host != used) {
        hosts.remove(host.address).links.forEach(Link::close);
      }
    }
  }

  /** Keeps one link for each address: the route's, or else the newest. */
  private void prune(Link used, Route last, Calls calls) {
    for (Host host : hosts.values()) {
      for (Link link : host.links) {
        List<Link> same = host.linksTo(link.ip);
        if (link == (same.contains(used) ? used : same.get(same.size() - 1))) {
          continue;
        }
        if (last != null && link == last.link()) {
          // Closing it before a waiter's next call arrives would cost the claim its place.
          host.links.remove(link);
          retired.add(link);
          calls.after(
              Claimant.LINGERING.toNanos(),
              () -> {
                link.close();
                retired.remove(link);
              });
        } else {
          host.drop(link);
        }
      }
    }
  }
}
