package ringfence;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import ringfence.RingfenceException.Kind;
import ringfence.v1.ClusterOuterClass.ClusterMembersRequest;
import ringfence.v1.KvOuterClass.RangeRequest;
import ringfence.v1.WatchOuterClass.Event;
import ringfence.v1.WatchOuterClass.WatchCanceled;
import ringfence.v1.WatchOuterClass.WatchCreate;
import ringfence.v1.WatchOuterClass.WatchEvents;
import ringfence.v1.WatchOuterClass.WatchRequest;
import ringfence.v1.WatchOuterClass.WatchResponse;
import ringfence.v1.WatchOuterClass.WatchSnapshot;

/** Describes a watch. It is immutable. */
public final class Watch {
  private final Calls calls;
  private final WatchCreate create;

  Watch(Calls calls, WatchCreate.Builder create) {
    this.calls = calls;
    this.create = create.setWatchId(1).setFragment(true).build();
  }

  /** Yields the current keys first, and again whenever the watch can't resume. */
  public Watch withSnapshot() {
    return new Watch(calls, create.toBuilder().setSnapshot(true));
  }

  /**
   * Resumes after the revision of an earlier {@link Change} or write. A revision that the cluster
   * hasn't reached counts as compacted, because it comes from another cluster's history.
   */
  public Watch afterRevision(long revision) {
    Settings.require(revision >= 0, "the revision must not be negative, but is " + revision);
    return new Watch(calls, create.toBuilder().setStartRevision(revision + 1));
  }

  /** Watches one key instead of a prefix. */
  public Watch exactKey() {
    return new Watch(calls, create.toBuilder().setPrefix(false));
  }

  /**
   * Waits until the watch is active. It yields each change once and in order. Without a snapshot,
   * it fails as {@code COMPACTED} if its history was compacted or the cluster replaced.
   */
  public Feed<Change> open() throws InterruptedException {
    return new Changes().start();
  }

  private final class Changes extends Follower<WatchRequest, WatchResponse, Change> {
    private Route.History history;
    private boolean isCreated;
    private boolean hasSnapshot;

    /** The first revision that hasn't arrived whole, or 0 before the start. */
    private long next = create.getStartRevision();

    /** The parts of a revision or a snapshot that have arrived, or null. */
    private Change pending;

    Changes() {
      super(Watch.this.calls, Rpc.WATCH);
    }

    @Override
    WatchRequest resume(Route route, Limit limit) throws InterruptedException {
      if (history != null && history != route.history()) {
        startOver("the cluster was replaced or went back");
      } else if (next - 1 > route.history().revision.get()) {
        var fresh = route.call(Rpc.MEMBERS, ClusterMembersRequest.getDefaultInstance(), limit);
        long now = fresh.getHeader().getRevision();
        if (next - 1 > now) {
          startOver("the cluster is only at revision " + now + "; was it replaced or restored?");
        }
      }
      history = route.history();
      isCreated = false;
      pending = null;
      hasSnapshot = create.getSnapshot() && next == 0;
      var again = create.toBuilder().setStartRevision(next).setSnapshot(hasSnapshot);
      if (!route.isDirect()) {
        again.setProgressIntervalMs(Router.PING_INTERVAL.toMillis());
      }
      return WatchRequest.newBuilder().setCreate(again).build();
    }

    @Override
    boolean isStuck(Stream<WatchRequest, WatchResponse> silent, Duration patience) {
      return silent.route.mayHideHang() && silent.isSilentFor(patience.multipliedBy(3));
    }

    @Override
    void handle(WatchResponse message, Route route, Limit limit) throws InterruptedException {
      isCreated |= message.hasCreated();
      if (message.hasCreated() && next == 0 && !create.getSnapshot()) {
        next = message.getCreated().getStartRevision();
      } else if (message.hasProgress() && next != 0 && pending == null) {
        next = Math.max(next, message.getProgress().getRevision() + 1);
      } else if (message.hasSnapshot()) {
        collect(message.getSnapshot());
      } else if (message.hasEvents()) {
        collect(message.getEvents());
      } else if (message.hasCanceled()) {
        explain(message.getCanceled(), route, limit);
      }
    }

    private void collect(WatchSnapshot part) {
      if (pending == null || !pending.snapshot() || pending.revision() != part.getRevision()) {
        next = 0;
        pending = new Change(part.getRevision(), true, new ArrayList<>(), List.of());
      }
      part.getKvsList().forEach(kv -> pending.puts().add(Entry.of(kv)));
      if (part.getComplete()) {
        deliver();
      }
    }

    private void collect(WatchEvents part) {
      for (Event event : part.getEventsList()) {
        Entry entry = Entry.of(event.getKv());
        if (pending == null || pending.revision() != entry.modRevision()) {
          deliver();
          pending = new Change(entry.modRevision(), false, new ArrayList<>(), new ArrayList<>());
        }
        (event.getKind() == Event.Kind.KIND_DELETE ? pending.deletes() : pending.puts()).add(entry);
      }
      if (!part.getMore()) {
        deliver();
      }
    }

    private void deliver() {
      if (pending != null) {
        items.add(pending);
        next = pending.revision() + 1;
        pending = null;
      }
    }

    private void startOver(String why) {
      if (!create.getSnapshot()) {
        throw new RingfenceException(Kind.COMPACTED, "the watch can't resume: " + why);
      }
      next = 0;
    }

    /** Turns the member's end of a watch into an error, which is transient if it can resume. */
    private void explain(WatchCanceled end, Route route, Limit limit) throws InterruptedException {
      var reason = end.getReason();
      // A member reports a new watch's stale token as an outage.
      boolean needsLogin = calls.logsIn() && end.getMessage().contains("the token ");
      if (reason == WatchCanceled.Reason.REASON_INVALID || needsLogin) {
        // A read of the same keys tells a missing right or an old token from a bad argument.
        var read = RangeRequest.newBuilder().setKey(create.getKey()).setPrefix(create.getPrefix());
        route.call(Rpc.RANGE, read.setCountOnly(true).build(), limit);
        if (!isCreated && !needsLogin) {
          throw new IllegalArgumentException(end.getMessage());
        }
      } else if (reason == WatchCanceled.Reason.REASON_COMPACTED
          || reason == WatchCanceled.Reason.REASON_SLOW) {
        startOver("history is compacted up to revision " + end.getCompactedRevision());
      } else if (reason == WatchCanceled.Reason.REASON_UNAVAILABLE && !hasSnapshot) {
        // With a snapshot, the member may name the revision after one that it hasn't sent.
        next = Math.max(next, end.getNextRevision());
      }
      throw Failure.retry(end.getMessage());
    }
  }
}
