package ringfence;

import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;
import ringfence.v1.KvOuterClass.TxnRequest;
import ringfence.v1.KvOuterClass.TxnResponse;

/** Sends unfenced writes, with a number if the cluster has room for one. */
final class PlainWriter {
  /** The session holds nothing, so a long TTL blocks nobody. */
  private static final Duration TTL = Duration.ofMinutes(1);

  /**
   * Only its member can report the outcome of a write without a number. So the write waits this
   * much longer when the client moves, as it also does after a hand-over between healthy members.
   */
  private static final Duration LAST_ANSWER_WAIT = Duration.ofSeconds(1);

  private final Calls calls;
  private final Sessions sessions;
  private final boolean numbersWrites;
  private final ReentrantLock sessionLock = new ReentrantLock();
  private Session session;

  PlainWriter(Calls calls, Sessions sessions, boolean numbersWrites) {
    this.calls = calls;
    this.sessions = sessions;
    this.numbersWrites = numbersWrites;
  }

  TxnResponse write(TxnRequest txn, Limit limit) throws InterruptedException {
    for (Session numbers = session(limit); numbers != null; numbers = session(limit)) {
      try {
        return numbers.write(calls, limit, Rpc.TXN, id -> txn.toBuilder().setRequestId(id).build());
      } catch (RingfenceException error) {
        // An error has a reason only if no attempt may have taken effect.
        if (error.reason().equals("STATE_FULL")) {
          break;
        } else if (!error.isSessionGone()) {
          throw error;
        }
      }
    }
    return calls.repeat(limit, false, (route, bound) -> sendUnnumbered(txn, route, limit));
  }

  /** Returns null if writes go without a number. */
  private Session session(Limit limit) throws InterruptedException {
    if (!numbersWrites) {
      return null;
    }
    if (!sessionLock.tryLock(limit.nanosLeft(), TimeUnit.NANOSECONDS)) {
      throw calls.whyOver(limit, "no answer");
    }
    try {
      if (session == null || !session.isAlive()) {
        session = sessions.open(TTL, limit);
      }
      return session;
    } catch (RingfenceException error) {
      if (error.reason().equals("STATE_FULL")) {
        return null;
      }
      throw error;
    } catch (IllegalArgumentException limitExceeded) {
      // The cluster reports too many sessions as an invalid argument.
      return null;
    } finally {
      sessionLock.unlock();
    }
  }

  /** Throws a gRPC error, which allows another attempt, only if this one surely did nothing. */
  private TxnResponse sendUnnumbered(TxnRequest txn, Route route, Limit limit)
      throws InterruptedException {
    var call = route.send(Rpc.TXN, txn);
    try {
      limit.and(route.ending()).await(call);
      return limit.atMost(LAST_ANSWER_WAIT).get(call);
    } catch (StatusRuntimeException error) {
      if (!Failure.of(error).isAmbiguous()) {
        throw error;
      }
      calls.router.doubt();
      throw RingfenceException.unknownOutcome(error);
    } finally {
      call.cancel(false);
    }
  }

  void close() {
    sessionLock.lock();
    try {
      if (session != null) {
        sessions.close(session);
      }
    } finally {
      sessionLock.unlock();
    }
  }
}
