package ringfence;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import ringfence.v1.KvOuterClass.PutRequest;
import ringfence.v1.KvOuterClass.TxnOp;
import ringfence.v1.KvOuterClass.TxnRequest;

/**
 * A key that lives as long as its client. If a pause or an outage ends its lease, the client writes
 * it again.
 */
public final class Registration implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(Registration.class);

  private final Ringfence client;
  private final PutRequest put;
  private final Duration ttl;
  private final Ending ending = new Ending();
  private final Runnable stop = () -> ending.end("the registration is closed");
  private final CompletableFuture<Void> removed = new CompletableFuture<>();
  private CompletableFuture<?> withdrawal = CompletableFuture.completedFuture(null);
  private Session session;

  Registration(Ringfence client, PutRequest put, Duration ttl) {
    this.client = client;
    this.put = put;
    this.ttl = ttl;
  }

  Registration start() throws InterruptedException {
    client.enter();
    try {
      write(client.calls.transfer());
    } catch (InterruptedException | RuntimeException error) {
      client.leave();
      throw error;
    }
    client.calls.open.add(stop);
    client.calls.spawn(this::keep);
    return this;
  }

  /** Binds the key to a new session before it closes the old one, so that the key has no gap. */
  private void write(Limit limit) throws InterruptedException {
    // A late write of a failed attempt would take the key along when its session closes.
    limit.atMost(ttl).await(withdrawal);
    Session next = client.sessions.open(ttl, limit);
    Session unused = next;
    try {
      var bound = TxnOp.newBuilder().setPut(put.toBuilder().setSessionId(next.id));
      var txn = TxnRequest.newBuilder().addThen(bound);
      next.write(client.calls, limit, Rpc.TXN, id -> txn.setRequestId(id).build());
      unused = session;
      session = next;
    } finally {
      if (unused != null) {
        withdrawal = client.sessions.close(unused);
      }
    }
  }

  private void keep() throws InterruptedException {
    String key = put.getKey().toStringUtf8();
    Limit limit = Limit.until(ending);
    String problem = null;
    for (limit.and(session.ending).sleep(); !limit.isOver(); limit.and(session.ending).sleep()) {
      try {
        String cause = session.ending.cause();
        write(limit);
        LOG.warn("the key {} is registered again, after {}", key, cause);
        problem = null;
      } catch (RingfenceException error) {
        if (!limit.isOver() && !error.reason().equals(problem)) {
          LOG.warn("the key {} is not registered; trying again: {}", key, error.toString());
        }
        problem = error.reason();
        limit.atMost(Claimant.REFUSAL_PAUSE).sleep();
      }
    }
    client.calls.open.remove(stop);
    client.sessions.close(session).thenRun(() -> removed.complete(null));
    client.leave();
  }

  /**
   * Deletes the key, unless somebody else has written it since. In an outage it returns after the
   * client's timeout, and the client keeps trying.
   */
  @Override
  public void close() {
    stop.run();
    Limit.of(client.calls.timeout).awaitUninterruptibly(removed);
  }
}
