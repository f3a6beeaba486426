package ringfence;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import ringfence.v1.ElectionOuterClass.ElectionProclaimOnceRequest;

/**
 * Changes a leader's value, one call after another. A call goes on after its caller's interrupt,
 * because an abandoned request could otherwise overtake the next one.
 */
final class Proclaimer {
  private final Ringfence client;
  private final Lock term;
  private CompletableFuture<?> newest = CompletableFuture.completedFuture(null);

  Proclaimer(Ringfence client, Lock term) {
    this.client = client;
    this.term = term;
  }

  void proclaim(String value) throws InterruptedException {
    var request =
        ElectionProclaimOnceRequest.newBuilder()
            .setName(term.claim.getName())
            .setToken(term.token())
            .setValue(Kv.bytes(value, "value"));
    term.checkWritable();
    try {
      enqueue(request).get();
    } catch (ExecutionException failed) {
      if (failed.getCause() instanceof RingfenceException error
          && (error.isSessionGone() || error.reason().equals("TOKEN_STALE"))) {
        term.revoke();
      }
      term.checkWritable();
      throw failed.getCause() instanceof RuntimeException error
          ? error
          : new IllegalStateException(failed.getCause());
    }
  }

  private synchronized CompletableFuture<?> enqueue(ElectionProclaimOnceRequest.Builder request) {
    newest = newest.handleAsync((answer, error) -> send(request), client.callbacks);
    return newest;
  }

  private Object send(ElectionProclaimOnceRequest.Builder request) {
    Limit lease = Limit.until(term.session.ending);
    try {
      return term.session.write(
          client.calls, lease, Rpc.PROCLAIM, id -> request.setRequestId(id).build());
    } catch (InterruptedException interrupt) {
      throw new IllegalStateException("a thread of the client was interrupted", interrupt);
    }
  }
}
