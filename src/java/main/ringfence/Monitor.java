package ringfence;

import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import ringfence.v1.LockOuterClass.LockValidateRequest;
import ringfence.v1.WatchOuterClass.WatchCancel;
import ringfence.v1.WatchOuterClass.WatchCreate;
import ringfence.v1.WatchOuterClass.WatchRequest;
import ringfence.v1.WatchOuterClass.WatchResponse;

/** Notices forced releases. It watches the keys of many locks on one stream. */
final class Monitor {
  private static final Logger LOG = LoggerFactory.getLogger(Monitor.class);

  /** A member allows this many watches on one stream. */
  private static final int WATCHES_MAX = 1000;

  /** New locks are watched after this time, so that short holds cost no watch. */
  private static final Duration WATCH_DELAY = Duration.ofMillis(50);

  /** A lock that can't be watched, for lack of a right or of quota, is validated this often. */
  private static final Duration POLL_INTERVAL = Duration.ofSeconds(1);

  private final Calls calls;

  /** A lock's session id is also the id of its watch. */
  private final Map<Long, Lock> locks = new ConcurrentHashMap<>();

  private volatile Ending added = new Ending();

  // The state of the current stream.
  private Map<Long, Lock> known;
  private final Set<Long> unwatched = new HashSet<>();

  Monitor(Calls calls) {
    this.calls = calls;
  }

  /** Returns false if the monitor is full. Callers take turns. */
  boolean add(Lock lock) {
    if (locks.size() >= WATCHES_MAX) {
      return false;
    }
    locks.put(lock.session.id, lock);
    lock.ending.add(() -> locks.remove(lock.session.id));
    added.end("there is a new lock");
    return true;
  }

  void run() throws InterruptedException {
    Limit open = Limit.until(calls.open);
    while (!open.isOver()) {
      added = new Ending();
      if (locks.isEmpty()) {
        open.and(added).sleep();
      }
      try {
        calls.retry(open, this::follow);
      } catch (RingfenceException | IllegalArgumentException error) {
        LOG.debug("can't watch the locks", error);
        open.atMost(POLL_INTERVAL).sleep();
      }
    }
  }

  /** Returns when no lock is left, or the route ends. */
  private Void follow(Route route, Limit limit) throws InterruptedException {
    known = Map.of();
    unwatched.clear();
    try (var stream = new Stream<>(route, Rpc.WATCH)) {
      do {
        for (Limit poll = limit.atMost(POLL_INTERVAL); !poll.isOver(); ) {
          read(stream, limit.atMost(WATCH_DELAY));
          added = new Ending();
          update(stream, limit);
          read(stream, poll.and(added));
        }
        for (long id : unwatched) {
          validate(known.get(id), route, limit);
        }
      } while (!locks.isEmpty() && !limit.isOver());
    }
    return null;
  }

  private void update(Stream<WatchRequest, WatchResponse> stream, Limit limit)
      throws InterruptedException {
    Map<Long, Lock> held = new HashMap<>(locks);
    for (long id : known.keySet()) {
      if (!held.containsKey(id) && !unwatched.remove(id)) {
        stream.send(
            WatchRequest.newBuilder().setCancel(WatchCancel.newBuilder().setWatchId(id)).build());
      }
    }
    for (Lock lock : held.values()) {
      if (!known.containsKey(lock.session.id)) {
        long from = lock.token() + 1;
        if (lock.history != stream.route.history()) {
          // In this cluster the claim may still wait, or another claim may have its token.
          from = 0;
          validate(lock, stream.route, limit);
        }
        stream.send(create(lock, from));
      }
    }
    known = held;
  }

  /** Watches a lock's key from a revision, or with 0 from a snapshot. */
  private static WatchRequest create(Lock lock, long from) {
    var create =
        WatchCreate.newBuilder()
            .setWatchId(lock.session.id)
            .setKey(lock.claim.getKey())
            .setStartRevision(from)
            .setSnapshot(from == 0)
            .setNoPut(true)
            .setProgressIntervalMs(TimeUnit.HOURS.toMillis(1));
    return WatchRequest.newBuilder().setCreate(create).build();
  }

  private void read(Stream<WatchRequest, WatchResponse> stream, Limit limit)
      throws InterruptedException {
    for (var message = stream.read(limit); message != null; message = stream.read(limit)) {
      Lock lock = known.get(message.getWatchId());
      if (lock == null) {
        continue;
      }
      boolean isMissing =
          message.hasSnapshot()
              && message.getSnapshot().getKvsList().stream()
                  .noneMatch(kv -> kv.getCreateRevision() == lock.token());
      if (isMissing || message.getEvents().getEventsCount() > 0) {
        lock.revoke();
      } else if (message.hasCanceled()) {
        switch (message.getCanceled().getReason()) {
          case REASON_COMPACTED, REASON_SLOW -> stream.send(create(lock, 0));
          default -> unwatched.add(message.getWatchId());
        }
      }
    }
  }

  private static void validate(Lock lock, Route route, Limit limit) throws InterruptedException {
    var request =
        LockValidateRequest.newBuilder().setName(lock.claim.getName()).setToken(lock.token());
    try {
      if (!route.call(Rpc.VALIDATE, request.build(), limit).getOwner()) {
        lock.revoke();
      }
    } catch (StatusRuntimeException error) {
      // A right that one lock has lost must not keep the others from being checked.
      if (!Failure.of(error).isForbidden()) {
        throw error;
      }
    }
  }
}
