package ringfence;

import com.google.protobuf.ByteString;
import java.time.Duration;
import java.util.List;
import ringfence.RingfenceException.Kind;
import ringfence.v1.KvOuterClass.Compare;
import ringfence.v1.KvOuterClass.PutRequest;
import ringfence.v1.KvOuterClass.RangeRequest;
import ringfence.v1.KvOuterClass.TxnOp;
import ringfence.v1.KvOuterClass.TxnRequest;

/**
 * One call of {@link Once#run}. All clients record a run in the same key, its mark, as
 * docs/clients.md describes. The mark is written before the job and never grows, so a full cluster
 * refuses a run before it begins.
 */
final class OnceRun {
  /** A frequent job has thousands of keepers, so their description is short. */
  private static final String KEEPER_OWNER = "once";

  /** The read before the wait only saves a lock, so it gives up soon. */
  private static final Duration PEEK = Duration.ofSeconds(2);

  boolean hasBegun;
  boolean isDone;

  private final Ringfence client;
  private final String name;
  private final ByteString mark;
  private final Session.Moment called = Session.Moment.now();

  /** Null if the run stays for ever. */
  private final Duration keep;

  /** Any other mark expires with this session, which nobody renews after the run. */
  private Session keeper;

  private boolean mayBeDone;

  OnceRun(Ringfence client, String name, Duration keep) {
    this.client = client;
    this.name = name;
    this.keep = keep;
    mark = Kv.bytes(name + "~once", "name");
  }

  /** Notes whether the run is done, unless there is an outage. */
  void peek() throws InterruptedException {
    try {
      read(client.calls.request().atMost(PEEK));
    } catch (RingfenceException error) {
      if (error.kind() != Kind.UNAVAILABLE) {
        throw error;
      }
    }
  }

  /** Returns normally only if the run is done. */
  <E extends Exception> void takeTurn(Lock lock, Work<E> job) throws E, InterruptedException {
    Interrupter interrupter = Interrupter.innermost();
    try {
      begin(lock);
      if (!isDone) {
        interrupter.check();
        hasBegun = true;
        Judge.<E>runJob(
            lock,
            held -> {
              job.run(held);
              // Many jobs return normally when they are told to stop.
              interrupter.check();
            });
        // Without an answer, the history claims neither a success nor a failure.
        finish(lock);
        lock.session.hasSucceeded = isDone;
      }
    } finally {
      dropKeeper();
    }
  }

  /** Notes whether the run is done, and returns the mark's revision, or 0. */
  long read(Limit limit) throws InterruptedException {
    var found = client.calls.call(limit, Rpc.RANGE, RangeRequest.newBuilder().setKey(mark).build());
    if (found.getKvsCount() == 0) {
      return 0;
    }
    isDone = found.getKvs(0).getValue().toStringUtf8().startsWith("done");
    return found.getKvs(0).getModRevision();
  }

  /** Marks the run as running, unless it is done. */
  private void begin(Lock lock) throws InterruptedException {
    Limit lease = Limit.until(lock.session.ending);
    long seen = -1;
    for (long revision = read(lease); !isDone; revision = read(lease)) {
      boolean isOld = keep != null && Duration.ofNanos(called.nanosAgo()).compareTo(keep) >= 0;
      if (revision == 0 && isOld) {
        throw new RingfenceException(
            Kind.UNAVAILABLE, "the call for \"" + name + "\" is older than the time to keep it");
      }
      if (revision == seen) {
        // The mark is unchanged, so the comparison of the token has failed.
        lock.revoke();
        lock.check();
      }
      seen = revision;
      // With this comparison, a late copy of the request can't undo a success.
      Compare unchanged = Compare.newBuilder().setKey(mark).setModRevision(revision).build();
      if (write(lock, lease, "running", unchanged)) {
        return;
      }
    }
  }

  /** Records the success while the lease lasts. After an interrupt it has the client's timeout. */
  private void finish(Lock lock) throws InterruptedException {
    mayBeDone = true;
    try {
      isDone = write(lock, Limit.until(lock.session.ending), "done");
    } catch (InterruptedException interrupt) {
      try {
        isDone = write(lock, Limit.of(client.calls.timeout, lock.session.ending), "done");
      } catch (RingfenceException error) {
        interrupt.addSuppressed(error);
        throw interrupt;
      }
      Thread.currentThread().interrupt();
    }
    if (!isDone) {
      lock.revoke();
      lock.check();
    }
  }

  /**
   * Sets the mark if the lock is held and the conditions hold. The request is safe to repeat. It
   * has no request id, so a missing session is always the one that the mark is bound to.
   */
  private boolean write(Lock lock, Limit limit, String state, Compare... conditions)
      throws InterruptedException {
    var value = ByteString.copyFromUtf8(state + " " + client.sessions.owner);
    for (boolean isRetry = false; ; isRetry = true) {
      var put = PutRequest.newBuilder().setKey(mark).setValue(value);
      if (keep != null) {
        if (keeper == null) {
          keeper = client.sessions.open(keep, KEEPER_OWNER, limit);
        }
        put.setSessionId(keeper.id);
      } else if (!state.equals("done")) {
        // Until the success, the mark ends with the lock, so a failed run leaves nothing.
        put.setSessionId(lock.session.id);
      }
      var txn =
          TxnRequest.newBuilder()
              .addCompare(Compare.newBuilder().setKey(lock.claim.getName()).setHolds(lock.token()))
              .addAllCompare(List.of(conditions))
              .addThen(TxnOp.newBuilder().setPut(put));
      try {
        return client.calls.call(limit, Rpc.TXN, txn.build()).getSucceeded();
      } catch (RingfenceException error) {
        if (isRetry || !error.isSessionGone()) {
          throw error;
        }
        if (keep == null) {
          return false;
        }
        dropKeeper();
      }
    }
  }

  /** Deletes the mark, unless it may record a success. */
  private void dropKeeper() {
    if (keeper != null && (mayBeDone || isDone)) {
      client.sessions.leave(keeper);
    } else if (keeper != null) {
      client.sessions.close(keeper);
    }
    keeper = null;
  }
}
