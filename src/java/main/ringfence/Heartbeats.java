package ringfence;

import io.grpc.Metadata;
import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import ringfence.v1.ClusterOuterClass.ClusterHeartbeatsRequest;

/**
 * Keeps one stream of heartbeats open while the client waits or watches. A member sends them only
 * while it reaches a majority.
 */
final class Heartbeats {
  /** The first heartbeat is late after this time. Each names the time for the next. */
  private static final Duration FIRST_WITHIN = Duration.ofMillis(450);

  /** The stream stays this long after the last wait, so that a series of waits shares it. */
  private static final Duration LINGER = Duration.ofSeconds(3);

  /**
   * The client asks again after this time if it got no heartbeat, as from a member before version
   * 0.8.0. The pings cover the waits meanwhile.
   */
  private static final Duration RETRY = Duration.ofSeconds(10);

  private final AtomicInteger openWaits = new AtomicInteger();
  private final Semaphore waitBegun = new Semaphore(0);

  void beginWait() {
    if (openWaits.incrementAndGet() == 1 && waitBegun.availablePermits() == 0) {
      waitBegun.release();
    }
  }

  void endWait() {
    openWaits.decrementAndGet();
  }

  void run(Router router) throws InterruptedException {
    while (true) {
      if (openWaits.get() == 0) {
        waitBegun.acquire();
      }
      Route route = router.route(Limit.until());
      Limit.of(Lookout.SLOW_AFTER, route.ending()).sleep();
      if (openWaits.get() > 0 && !route.ending().isOver()) {
        Limit.of(read(route, router.lookout), route.ending()).sleep();
      }
    }
  }

  /** Reads one stream, and returns the pause before the next. */
  private Duration read(Route route, Lookout lookout) throws InterruptedException {
    Route.Health health = route.health();
    Duration retry = RETRY;
    // Like a probe, the stream needs no token, so a stale login can't end it.
    try (var stream = new Stream<>(route, route.link().channel, Rpc.HEARTBEATS, Metadata::new)) {
      stream.start(ClusterHeartbeatsRequest.getDefaultInstance());
      Duration within = FIRST_WITHIN;
      long term = 0;
      for (Limit needed = Limit.of(LINGER, route.ending()); !needed.isOver(); ) {
        var heartbeat = stream.read(Limit.of(within, route.ending()));
        if (heartbeat == null) {
          health.hasHeartbeats = false;
          lookout.suspect();
          within = Limit.FOREVER;
          continue;
        }
        retry = Router.PING_INTERVAL;
        within = Duration.ofMillis(Integer.toUnsignedLong(heartbeat.getNextWithinMs()));
        // A member with many listeners is so slow that pings notice its death sooner.
        health.hasHeartbeats = within.compareTo(Router.PING_INTERVAL) <= 0;
        health.signsOfLife.incrementAndGet();
        // A check shows whether another member leads now.
        if (heartbeat.getHeader().getTerm() != term) {
          term = heartbeat.getHeader().getTerm();
          lookout.suspect();
        }
        if (openWaits.get() > 0) {
          needed = Limit.of(LINGER, route.ending());
        }
      }
      return Duration.ZERO;
    } catch (StatusRuntimeException ended) {
      return retry;
    } finally {
      health.hasHeartbeats = false;
      lookout.suspect();
    }
  }
}
