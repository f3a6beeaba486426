package ringfence;

import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/** A streaming call that one thread reads. An unread stream delays only itself. */
final class Stream<Q, A> extends ClientCall.Listener<A> implements AutoCloseable {
  final Route route;
  private final Rpc<Q, A> rpc;
  private final Supplier<Metadata> headers;
  private final ClientCall<Q, A> call;
  private final Queue<A> messages = new ArrayDeque<>();
  private final CompletableFuture<Void> answered = new CompletableFuture<>();
  private Ending arrival = new Ending();
  private StatusRuntimeException failure;

  /** Guards sending. The listener uses another lock, because gRPC calls it under its own. */
  private final Object sending = new Object();

  private boolean isClosed;

  /** When the call began, or its reader last got a message. Null before the start. */
  private volatile Long activeAt;

  Stream(Route route, Rpc<Q, A> rpc) {
    this(route, route.link().channel, rpc, route.token()::headers);
  }

  Stream(Route route, Channel channel, Rpc<Q, A> rpc, Supplier<Metadata> headers) {
    this.route = route;
    this.rpc = rpc;
    this.headers = headers;
    call = rpc.newCall(channel);
  }

  /** Starts the call, unless the stream is closed. A reader may wait for it already. */
  void start() {
    synchronized (sending) {
      if (!isClosed) {
        call.start(this, headers.get());
        call.request(8);
        activeAt = System.nanoTime();
      }
    }
  }

  /** Starts with a request. The future is done at the first answer, or when none can come. */
  CompletableFuture<Void> start(Q request) {
    if (!route.ending().isOver()) {
      start();
      send(request);
    }
    return route.ending().bind(answered);
  }

  void send(Q request) {
    synchronized (sending) {
      if (!isClosed) {
        call.sendMessage(request);
        if (rpc.method().getType().clientSendsOneMessage()) {
          call.halfClose();
        }
      }
    }
  }

  boolean isSilentFor(Duration time) {
    return activeAt != null && System.nanoTime() - activeAt > time.toNanos();
  }

  /** Returns the next message, or null at the limit. */
  A read(Limit limit) throws InterruptedException {
    while (true) {
      A message;
      var next = new Ending();
      synchronized (this) {
        message = messages.poll();
        if (message == null && failure != null) {
          throw failure;
        }
        arrival = next;
      }
      if (message != null) {
        activeAt = System.nanoTime();
        call.request(1);
        route.accept(rpc.header().apply(message));
        return message;
      }
      if (limit.isOver()) {
        return null;
      }
      limit.and(next).sleep();
    }
  }

  @Override
  public synchronized void onMessage(A message) {
    messages.add(message);
    answered.complete(null);
    arrival.end("a message arrived");
  }

  @Override
  public synchronized void onClose(Status status, Metadata trailers) {
    failure =
        status.isOk() ? Failure.retry("the stream ended") : status.asRuntimeException(trailers);
    answered.complete(null);
    arrival.end("the stream ended");
  }

  @Override
  public void close() {
    synchronized (sending) {
      isClosed = true;
      call.cancel("the client stopped reading", null);
    }
    answered.complete(null);
  }
}
