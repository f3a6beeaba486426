package ringfence;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.ClientStreamTracer;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Shows whether a connection carries a transfer. On a narrow link, pings and renewals wait behind
 * its bytes, so their delay says nothing about the member.
 */
final class Traffic extends ClientStreamTracer.Factory implements ClientInterceptor {
  /** A read of this size is part of a transfer. It is below the payload of any full packet. */
  private static final int TRANSFER_BYTES_MIN = 500;

  private static final int UPLOAD_BYTES_MIN = 16 << 10;

  private static final Metadata.Key<String> SERVER =
      Metadata.Key.of("server", Metadata.ASCII_STRING_MARSHALLER);

  /** An answer had a header that only proxies add. */
  volatile boolean showsProxy;

  /** Buffers hide an upload's progress, so it counts until its answer. */
  private final Set<Tracer> uploads = ConcurrentHashMap.newKeySet();

  private volatile long lastRead = System.nanoTime() - Duration.ofDays(1).toNanos();

  /** Returns whether an upload is open, or a download has progressed within the given time. */
  boolean isBusy(Duration within) {
    return !uploads.isEmpty() || System.nanoTime() - lastRead < within.toNanos();
  }

  @Override
  public <Q, A> ClientCall<Q, A> interceptCall(
      MethodDescriptor<Q, A> method, CallOptions options, Channel next) {
    return next.newCall(method, options.withStreamTracerFactory(this));
  }

  @Override
  public ClientStreamTracer newClientStreamTracer(
      ClientStreamTracer.StreamInfo info, Metadata headers) {
    return new Tracer();
  }

  private final class Tracer extends ClientStreamTracer {
    private boolean isClosed;

    @Override
    public void inboundHeaders(Metadata headers) {
      showsProxy |= headers.containsKey(SERVER);
    }

    @Override
    public void inboundWireSize(long bytes) {
      if (bytes >= TRANSFER_BYTES_MIN) {
        lastRead = System.nanoTime();
      }
    }

    @Override
    public synchronized void outboundWireSize(long bytes) {
      if (bytes >= UPLOAD_BYTES_MIN && !isClosed) {
        uploads.add(this);
      }
    }

    @Override
    public synchronized void streamClosed(Status status) {
      isClosed = true;
      uploads.remove(this);
    }
  }
}
