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
import ringfence.v1.WatchOuterClass.WatchCanceled;
import ringfence.v1.WatchOuterClass.WatchCreate;
import ringfence.v1.WatchOuterClass.WatchProgressRequest;
import ringfence.v1.WatchOuterClass.WatchRequest;
import ringfence.v1.WatchOuterClass.WatchResponse;

/** Notices forced releases sooner than the renewals do. It watches many locks on one stream. */
final class Monitor {
  private static final Logger LOG = LoggerFactory.getLogger(Monitor.class);

  /** A member allows this many watches on one stream. */
  private static final int WATCHES_MAX = 1000;

  /** New locks are watched after this time, so that short holds cost no watch. */
  private static final Duration WATCH_DELAY = Duration.ofMillis(50);

  /** A lock that can't be watched, for lack of a right or of quota, is validated this often. */
  private static final Duration POLL_INTERVAL = Duration.ofSeconds(1);

  /** A stream asks for the progress of this many watches per poll, on average. */
  private static final int REPORTS_PER_POLL = 200;

  /**
   * Each monitor resumes its watches this much later than the one before. All of them at once would
   * leave the members no time for renewals, which also report forced releases.
   */
  private static final Duration RESUME_INTERVAL = Duration.ofMillis(250);

  /** The revision from which a lock's watch resumes. Only the lock's monitor uses it. */
  static final class Bookmark {
    private Route.History history;

    /** The first revision that may have deleted the claim. */
    private long next;

    /** The current watch began with a snapshot. */
    private boolean hasSnapshot;

    /** The log says already that the client may not validate the lock. */
    private boolean isRefused;

    Bookmark(Route.History history, long next) {
      this.history = history;
      this.next = next;
    }

    private void advance(Route.History in, long revision) {
      next = history == in ? Math.max(next, revision) : revision;
      history = in;
    }
  }

  private final Calls calls;
  private final Duration resumeDelay;

  /** A lock's session id is also the id of its watch. */
  private final Map<Long, Lock> locks = new ConcurrentHashMap<>();

  private volatile Ending added = new Ending();
  private boolean isRefused;
  private boolean isResuming;

  // The state of the current stream.
  private Map<Long, Lock> known;
  private final Set<Long> unwatched = new HashSet<>();

  // The cluster's revision at the last request for progress, and the polls since.
  private long askedAt;
  private long polls;

  Monitor(Calls calls, int monitorsBefore) {
    this.calls = calls;
    resumeDelay = RESUME_INTERVAL.multipliedBy(monitorsBefore);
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
        isResuming = false;
        open.and(added).sleep();
      }
      try {
        calls.retry(open, this::follow);
      } catch (RingfenceException | IllegalArgumentException error) {
        if (!open.isOver() && !isRefused) {
          LOG.warn("the client can't watch its locks for forced releases: {}", error.getMessage());
        }
        isRefused = true;
        open.atMost(POLL_INTERVAL).sleep();
      }
    }
  }

  /** Returns when no lock is left, or the route ends. */
  private Void follow(Route route, Limit limit) throws InterruptedException {
    known = Map.of();
    unwatched.clear();
    askedAt = 0;
    polls = 0;
    limit.atMost(Turnstile.spread().plus(isResuming ? resumeDelay : Duration.ZERO)).sleep();
    isResuming = true;
    try (var stream = new Stream<>(route, Rpc.WATCH)) {
      stream.start();
      do {
        for (Limit poll = limit.atMost(POLL_INTERVAL); !poll.isOver(); ) {
          read(stream, limit.atMost(WATCH_DELAY));
          added = new Ending();
          update(stream, limit);
          read(stream, poll.and(added));
        }
        askForProgress(stream);
        for (long id : unwatched) {
          validate(known.get(id), route, limit);
        }
      } while (!locks.isEmpty() && !limit.isOver());
    }
    return null;
  }

  /** Keeps the bookmarks recent. Regular reports would also burden an idle cluster. */
  private void askForProgress(Stream<WatchRequest, WatchResponse> stream) {
    long now = stream.route.history().revision.get();
    polls++;
    // A proxy would cut a stream that stays silent.
    if ((now > askedAt || !stream.route.isDirect()) && polls * REPORTS_PER_POLL >= known.size()) {
      askedAt = now;
      polls = 0;
      stream.send(
          WatchRequest.newBuilder().setProgress(WatchProgressRequest.getDefaultInstance()).build());
    }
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
        long from = lock.watched.next;
        if (lock.watched.history != stream.route.history()) {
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
    lock.watched.hasSnapshot = from == 0;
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
    Route.History history = stream.route.history();
    for (var message = stream.read(limit); message != null; message = stream.read(limit)) {
      isRefused &= message.hasCanceled();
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
      } else if (message.hasSnapshot()) {
        lock.watched.advance(history, message.getSnapshot().getRevision() + 1);
      } else if (message.hasProgress()) {
        lock.watched.advance(history, message.getProgress().getRevision() + 1);
      } else if (message.hasCanceled()) {
        var reason = message.getCanceled().getReason();
        // With a snapshot, the member may name the revision after one that it hasn't sent.
        if (reason == WatchCanceled.Reason.REASON_UNAVAILABLE && !lock.watched.hasSnapshot) {
          lock.watched.advance(history, message.getCanceled().getNextRevision());
        }
        switch (reason) {
          case REASON_COMPACTED, REASON_SLOW -> stream.send(create(lock, 0));
          default -> unwatched.add(message.getWatchId());
        }
      }
    }
  }

  private void validate(Lock lock, Route route, Limit limit) throws InterruptedException {
    var request =
        LockValidateRequest.newBuilder().setName(lock.claim.getName()).setToken(lock.token());
    String token = calls.token.current();
    try {
      if (!route.call(Rpc.VALIDATE, request.build(), limit).getOwner()) {
        lock.revoke();
      }
    } catch (StatusRuntimeException error) {
      if (calls.replacesToken(Failure.of(error), token)) {
        return;
      }
      // A right that one lock has lost must not keep the others from being checked.
      if (!Failure.of(error).isForbidden()) {
        throw error;
      }
      if (!lock.watched.isRefused) {
        LOG.warn("the client may not check {} for a forced release: {}", lock, error.getMessage());
      }
      lock.watched.isRefused = true;
    }
  }
}
