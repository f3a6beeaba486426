package ringfence;

import io.grpc.Channel;
import io.grpc.ClientInterceptors;
import io.grpc.stub.MetadataUtils;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import ringfence.RingfenceException.Kind;
import ringfence.v1.KvOuterClass.PutRequest;
import ringfence.v1.LockOuterClass.LockDescribeRequest;
import ringfence.v1.SessionOuterClass.SessionClaim;
import ringfence.v1.WatchOuterClass.WatchCreate;

/**
 * A client of one cluster. It renews leases and moves between members in the background. Make one
 * and share it between threads.
 *
 * <pre>{@code
 * try (var client = Ringfence.connect(); var lock = client.lock("nightly-job").acquire()) {
 *   report(lock.token());
 * }
 * }</pre>
 */
public final class Ringfence implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(Ringfence.class);
  private static final Duration TTL = Duration.ofSeconds(10);

  final Calls calls;
  final Sessions sessions;
  final PlainWriter writer;

  /** Runs the program's listeners, also after a close. Its threads end when they are idle. */
  final Executor callbacks =
      new ThreadPoolExecutor(
          0,
          Integer.MAX_VALUE,
          100,
          TimeUnit.MILLISECONDS,
          new SynchronousQueue<>(),
          job -> Calls.daemon("listener", job));

  private final List<Monitor> monitors = new ArrayList<>();

  /** Counts the waits and locks, and the client itself until it closes. */
  private final AtomicInteger users = new AtomicInteger(1);

  private final CompletableFuture<Void> idle = new CompletableFuture<>();
  private final CompletableFuture<Void> closed;

  Ringfence(Calls calls, String owner, boolean numbersWrites) {
    this.calls = calls;
    sessions = new Sessions(calls, owner);
    writer = new PlainWriter(calls, sessions, numbersWrites);
    closed =
        idle.thenRunAsync(
            () -> {
              writer.close();
              sessions.drain();
              calls.stop();
            },
            job -> Calls.daemon("close", job).start());
  }

  /** Finds the cluster as the command line does, and waits until a member answers. */
  public static Ringfence connect() throws InterruptedException {
    return builder().connect();
  }

  /** Returns the default settings, to change some before connecting. */
  public static Settings builder() {
    return new Settings();
  }

  /** Describes the exclusive lock of this name. */
  public LockRequest lock(String name) {
    var claim = SessionClaim.newBuilder().setName(Kv.bytes(name, "name")).build();
    return new LockRequest(this, claim, TTL, HoldLimits.NONE);
  }

  /**
   * Returns the holders of a lock, oldest first. A free lock has none.
   *
   * @throws RingfenceException with the reason {@code LIMIT_EXCEEDED} if they don't fit in one
   *     answer, which holds at most 1000
   */
  public List<Holder> holders(String name) throws InterruptedException {
    var request = LockDescribeRequest.newBuilder().setName(Kv.bytes(name, "name")).build();
    var reply = calls.call(calls.request(), Rpc.DESCRIBE, request);
    if (reply.getOwnersCount() < reply.getOwnerCount()) {
      String message =
          "the lock has %d holders, and an answer has room for only %d"
              .formatted(reply.getOwnerCount(), reply.getOwnersCount());
      throw new RingfenceException(
          RingfenceException.Kind.REFUSED, "LIMIT_EXCEEDED", message, null);
    }
    return reply.getOwnersList().stream().map(Holder::of).toList();
  }

  /** Returns the election of this name. Elections and locks share their names. */
  public Election election(String name) {
    return new Election(calls, Kv.bytes(name, "name"), lock(name), null);
  }

  /** Returns a candidate that publishes this id, such as its address, while it leads. */
  public LeaderLatch leaderLatch(String name, String id) {
    return election(name).latch(id);
  }

  /** Describes a job that runs once, or with {@link Once#withPeriod} once in each period. */
  public Once once(String name) {
    return new Once(this, name, lock(name), Once.Runs.SINGLE, Limit.FOREVER);
  }

  /** Describes a watch of the keys with a prefix. */
  public Watch watch(String prefix) {
    return new Watch(
        calls, WatchCreate.newBuilder().setKey(Kv.bytes(prefix, "prefix")).setPrefix(true));
  }

  /** Returns the keys, without a fence. */
  public Kv kv() {
    return new Kv(this, null);
  }

  /** Like {@link #register(String, String, Duration)}, with a TTL of 10 seconds. */
  public Registration register(String key, String value) throws InterruptedException {
    return register(key, value, TTL);
  }

  /**
   * Writes a key that lasts until the registration or this client closes, or for the TTL after the
   * process dies. It replaces any key of that name.
   */
  public Registration register(String key, String value, Duration ttl) throws InterruptedException {
    var put = PutRequest.newBuilder().setKey(Kv.bytes(key, "key"));
    put.setValue(Kv.bytes(value, "value"));
    return new Registration(this, put.build(), Settings.checkTtl(ttl)).start();
  }

  /**
   * Returns a channel to a working member, for the stubs in {@code ringfence.v1}. It sends the
   * current token, and retries nothing. Ask for it again for each call.
   */
  public Channel channel() throws InterruptedException {
    Route route = calls.retry(calls.request(), (found, limit) -> found);
    return ClientInterceptors.intercept(
        route.link().channel, MetadataUtils.newAttachHeadersInterceptor(route.token().headers()));
  }

  /**
   * Ends all waits, feeds and registrations, and makes all locks count as lost. It never releases a
   * lock under running work, whose last fenced writes still succeed: it waits until each {@link
   * Work} has returned, and each other lock or latch is closed or has expired. After the client's
   * timeout it returns, and finishes in the background.
   */
  @Override
  public void close() {
    if (calls.open.end("the client is closed")) {
      leave();
    }
    if (Limit.of(calls.timeout).awaitUninterruptibly(idle)) {
      closed.join();
    } else {
      LOG.warn("a lock is still in use; the client closes when it is released");
    }
  }

  /** Keeps the connections open until {@link #leave}. */
  void enter() {
    users.incrementAndGet();
    if (calls.open.isOver()) {
      leave();
      throw new RingfenceException(Kind.CLOSED, calls.open.cause());
    }
  }

  void leave() {
    if (users.decrementAndGet() == 0) {
      idle.complete(null);
    }
  }

  /** Gives the lock to a monitor that has room. */
  void monitor(Lock lock) {
    synchronized (monitors) {
      for (Monitor monitor : monitors) {
        if (monitor.add(lock)) {
          return;
        }
      }
      var monitor = new Monitor(calls, monitors.size());
      monitor.add(lock);
      monitors.add(monitor);
      calls.spawn(monitor::run);
    }
  }
}
