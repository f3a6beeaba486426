package ringfence;

import io.grpc.ManagedChannel;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicLong;
import ringfence.v1.Common.ResponseHeader;

/**
 * A connection to a member that has shown a majority. It ends when the connection breaks or the
 * router picks another member.
 */
record Route(
    String address,
    ManagedChannel channel,
    ManagedChannel bypass,
    Traffic traffic,
    History history,
    TokenFile token,
    Ending ending) {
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

  /** Notes an answer's revision, and refuses the answer of another cluster. */
  void accept(ResponseHeader header) {
    if (header.getClusterId() != 0 && !history.includes(header)) {
      ending.end("the member belongs to another cluster");
      throw Failure.retry(ending.cause());
    }
    history.note(header);
  }

  /** Starts a call that may outlive the route. */
  <Q, A> CompletableFuture<A> send(Rpc<Q, A> rpc, Q request) {
    return rpc.send(channel, token.headers(), request, this::accept);
  }

  /** Like {@link #send}, but doesn't wait behind a transfer. */
  <Q, A> CompletableFuture<A> sendOnBypass(Rpc<Q, A> rpc, Q request) {
    return rpc.send(bypass, token.headers(), request, this::accept);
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
