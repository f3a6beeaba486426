package ringfence;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;

/** A host:port that the program or the cluster has named, with the connections to its addresses. */
final class Host {
  /** A name is looked up at most this often, and only while the router looks for a member. */
  private static final Duration LOOKUP_PAUSE = Duration.ofMillis(400);

  /** Beside its oldest connection, which may only be slow, an address has this many new ones. */
  private static final int SPARES_MAX = 2;

  /** Looks a name up. */
  interface Resolver {
    InetAddress[] resolve(String name) throws UnknownHostException;
  }

  /** Only tests replace it. */
  static volatile Resolver resolver = InetAddress::getAllByName;

  final String address;
  final String name;
  final boolean isGiven;
  final List<Link> links = new CopyOnWriteArrayList<>();

  /** The client's cluster has been at this address. */
  boolean wasOwn;

  /** A lookup or a survey's request has failed here. Silence is no failure. */
  volatile boolean hasFailed;

  /** A proxy here sends the calls of one connection to several members. */
  volatile boolean isBalanced;

  /** The addresses from the last lookup that succeeded. */
  volatile List<String> ips = List.of();

  volatile String lookupProblem = "the lookup of its name has no answer";
  private Thread lookup;
  private Limit pause = Limit.of(Duration.ZERO);
  private int lookups;

  Host(String address, boolean isGiven) {
    this.address = address;
    this.isGiven = isGiven;
    name = address.substring(0, Math.max(address.lastIndexOf(':'), 0));
    if (isLiteral()) {
      ips = List.of(name);
    }
  }

  private boolean isLiteral() {
    return name.matches("[\\d.]+|\\[.*");
  }

  /** Starts a lookup in a thread of its own, because nothing can interrupt one. */
  void lookUp(Runnable done) {
    if (isLiteral() || !pause.isOver() || lookup != null && lookup.isAlive()) {
      return;
    }
    pause = Limit.of(LOOKUP_PAUSE);
    String spelling = spell(lookups++);
    Runnable job =
        () -> {
          if (!resolve(spelling) && !spelling.equals(name)) {
            resolve(name);
          }
          done.run();
        };
    lookup = Calls.daemon("lookup", job);
    lookup.start();
  }

  /**
   * Returns the name with other capitals each time. DNS ignores them, but the JVM's cache doesn't.
   * It would repeat a moved member's old address for 30 seconds, which is longer than a lease.
   */
  private String spell(int number) {
    var letters = new StringBuilder();
    int bits = number % 256;
    for (char letter : name.toCharArray()) {
      if (Character.isLowerCase(letter)) {
        letters.append(bits % 2 == 1 ? Character.toUpperCase(letter) : letter);
        bits /= 2;
      } else {
        letters.append(letter);
      }
    }
    return letters.toString();
  }

  private boolean resolve(String spelling) {
    try {
      ips =
          Arrays.stream(resolver.resolve(spelling))
              .map(InetAddress::getHostAddress)
              .map(ip -> ip.contains(":") ? "[" + ip + "]" : ip)
              .distinct()
              .toList();
      return true;
    } catch (UnknownHostException error) {
      hasFailed = true;
      lookupProblem = "can't look up its name: " + error.getMessage();
      return false;
    }
  }

  /** Returns the connections to one address, the oldest first. */
  List<Link> linksTo(String ip) {
    var found = new ArrayList<>(links);
    found.removeIf(link -> !link.ip.equals(ip));
    return found;
  }

  /** Opens another connection to an address. */
  void dial(String ip, TlsFiles tls) {
    List<Link> earlier = linksTo(ip);
    if (earlier.size() > SPARES_MAX) {
      drop(earlier.get(1));
    }
    links.add(new Link(this, ip, tls.current()));
  }

  void drop(Link link) {
    links.remove(link);
    link.close();
  }
}
