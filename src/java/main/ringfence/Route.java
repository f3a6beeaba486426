package ringfence;

import io.grpc.Channel;
import io.grpc.Metadata;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicLong;
import ringfence.v1.Common.ResponseHeader;

/**
 * A connection to a member that has shown a majority. It ends when the connection breaks, the
 * router picks another member, or the lookout finds a later leader. Unless it is direct, a proxy
 * may cut a call that is silent for long.
 */
record Route(
    Link link,
    long member,
    boolean isDirect,
    History history,
    TokenFile token,
    Ending ending,
    Health health,
    SlowCalls slowCalls) {
  private static final Metadata.Key<String> GAVE_UP =
      Metadata.Key.of("ringfence-gave-up", Metadata.ASCII_STRING_MARSHALLER);

  /** One cluster, until it is replaced or goes back. Revisions compare only within it. */
  static final class History {
    final long cluster;
    final AtomicLong instance = new AtomicLong();
    final AtomicLong revision = new AtomicLong();

    History(long cluster) {
      this.cluster = cluster;
    }

    boolean includes(ResponseHeader header) {
      long known = instance.get();
      return header.getClusterId() == cluster && (known == 0 || known == header.getInstanceId());
    }

    void note(ResponseHeader header) {
      instance.compareAndSet(0, header.getInstanceId());
      revision.accumulateAndGet(header.getRevision(), Math::max);
    }
  }

  /** The member's signs of life. */
  static final class Health {
    /**
     * Counts the heartbeats and the answers to requests. A member without a majority sends neither,
     * but may still send a watch's messages.
     */
    final AtomicLong signsOfLife = new AtomicLong();

    /** The heartbeats are frequent, and the next one isn't late. */
    volatile boolean hasHeartbeats;
  }

  /** Notes an answer's revision, and refuses the answer of another cluster. */
  void accept(ResponseHeader header) {
    if (header.getClusterId() != 0 && !history.includes(header)) {
      ending.end("the member belongs to another cluster");
      throw Failure.retry(ending.cause());
    }
    history.note(header);
    link.answers.incrementAndGet();
    if (!isDirect && header.getNodeId() != 0 && header.getNodeId() != member) {
      link.host.isBalanced = true;
    }
  }

  /** Returns whether a silent call may be at a hung member, although the pings get answers. */
  boolean mayHideHang() {
    return link.host.isBalanced && !link.traffic.isBusy(Router.PING_INTERVAL);
  }

  /** Returns how long a call may be silent on such a route. It grows, for a slow cluster's sake. */
  static Duration patience(int tries) {
    return Router.PING_INTERVAL.multipliedBy(1 + tries / 2);
  }

  /** Starts a call that may outlive the route. */
  <Q, A> CompletableFuture<A> send(Rpc<Q, A> rpc, Q request) {
    return send(link.channel, token.headers(), rpc, request);
  }

  private <Q, A> CompletableFuture<A> send(Channel via, Metadata headers, Rpc<Q, A> rpc, Q query) {
    return slowCalls.track(this, rpc, rpc.send(via, headers, query, this::accept));
  }

  /** Like {@link #send}, but says why the holder gave up, unless the cause is empty. */
  <Q, A> CompletableFuture<A> sendWithCause(Rpc<Q, A> rpc, Q request, String cause) {
    Metadata headers = token.headers();
    if (!cause.isEmpty()) {
      headers.put(GAVE_UP, cause);
    }
    return send(link.channel, headers, rpc, request);
  }

  /** Like {@link #send}, but doesn't wait behind a transfer. */
  <Q, A> CompletableFuture<A> sendOnBypass(Rpc<Q, A> rpc, Q request) {
    return send(link.bypass, token.headers(), rpc, request);
  }

  <Q, A> A call(Rpc<Q, A> rpc, Q request, Limit limit) throws InterruptedException {
    CompletableFuture<A> answer = send(rpc, request);
    try {
      return limit.get(answer);
    } finally {
      answer.cancel(false);
    }
  }
}
