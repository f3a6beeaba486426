package ringfence;

import io.grpc.Server;
import io.grpc.Status;
import io.grpc.netty.NettyServerBuilder;
import io.grpc.stub.ServerCallStreamObserver;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.function.Supplier;
import ringfence.v1.ClusterGrpc;
import ringfence.v1.ClusterOuterClass.ClusterHeartbeatsRequest;
import ringfence.v1.ClusterOuterClass.ClusterHeartbeatsResponse;
import ringfence.v1.ClusterOuterClass.ClusterMembersRequest;
import ringfence.v1.ClusterOuterClass.ClusterMembersResponse;
import ringfence.v1.ClusterOuterClass.Member;
import ringfence.v1.Common.Consistency;
import ringfence.v1.Common.ResponseHeader;
import ringfence.v1.KvGrpc;
import ringfence.v1.KvOuterClass.RangeRequest;
import ringfence.v1.KvOuterClass.RangeResponse;
import ringfence.v1.KvOuterClass.TxnRequest;
import ringfence.v1.KvOuterClass.TxnResponse;
import ringfence.v1.SessionGrpc;
import ringfence.v1.SessionOuterClass.SessionOpenRequest;
import ringfence.v1.SessionOuterClass.SessionOpenResponse;
import ringfence.v1.WatchGrpc;
import ringfence.v1.WatchOuterClass.WatchRequest;
import ringfence.v1.WatchOuterClass.WatchResponse;

/** By default it passes checks only while it believes that it leads, so surveys pick it. */
final class FakeMember implements ClusterGrpc.AsyncService, KvGrpc.AsyncService, AutoCloseable {
  /** A member's view of the cluster. */
  record Belief(long cluster, long leader, long term) {}

  static final CompletableFuture<Void> DONE = CompletableFuture.completedFuture(null);

  final AtomicInteger reads = new AtomicInteger();
  final AtomicInteger checks = new AtomicInteger();

  /** In a client's first minutes, only a survey asks these. */
  final AtomicInteger staleQuestions = new AtomicInteger();

  /** Counts the requests for heartbeats. */
  final AtomicInteger streams = new AtomicInteger();

  final Set<StreamObserver<ClusterHeartbeatsResponse>> listeners = ConcurrentHashMap.newKeySet();

  volatile Belief belief = new Belief(1, 1, 5);

  volatile boolean alwaysPasses;

  /** The keys that each read finds. */
  volatile RangeResponse found = RangeResponse.getDefaultInstance();

  /** An old member has no heartbeats. */
  volatile boolean isOld;

  // Reads and checks wait for these, and each write for its own.
  volatile CompletableFuture<Void> readsProceed = DONE;
  volatile CompletableFuture<Void> checksProceed = DONE;
  volatile Function<TxnRequest, CompletableFuture<Void>> write = request -> DONE;

  private final long id;
  private final Server server;

  FakeMember(long id) throws IOException {
    this.id = id;
    server =
        NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0))
            .addService(ClusterGrpc.bindService(this))
            .addService(KvGrpc.bindService(this))
            .addService(new Sessions())
            .addService(new Watches())
            .build()
            .start();
  }

  String address() {
    return "127.0.0.1:" + server.getPort();
  }

  private ResponseHeader.Builder header() {
    Belief known = belief;
    var header = ResponseHeader.newBuilder().setNodeId(id);
    return header.setClusterId(known.cluster).setTerm(known.term);
  }

  private static <A> void answer(StreamObserver<A> out, CompletableFuture<?> go, Supplier<A> make) {
    ((ServerCallStreamObserver<A>) out).setOnCancelHandler(() -> {});
    go.whenComplete(
        (value, error) -> {
          if (error == null) {
            out.onNext(make.get());
            out.onCompleted();
          } else {
            out.onError(error);
          }
        });
  }

  @Override
  public void members(ClusterMembersRequest request, StreamObserver<ClusterMembersResponse> out) {
    boolean isStale = request.getConsistency() == Consistency.CONSISTENCY_STALE;
    (isStale ? staleQuestions : checks).incrementAndGet();
    if (!isStale && belief.leader != id && !alwaysPasses) {
      out.onError(Status.UNAVAILABLE.asRuntimeException());
      return;
    }
    var self = Member.newBuilder().setNodeId(id).setClientAddress(address());
    var known = ClusterMembersResponse.newBuilder().addMembers(self).setLeader(belief.leader);
    answer(out, checksProceed, known.setHeader(header())::build);
  }

  @Override
  public void heartbeats(
      ClusterHeartbeatsRequest request, StreamObserver<ClusterHeartbeatsResponse> out) {
    streams.incrementAndGet();
    if (isOld) {
      out.onError(Status.UNIMPLEMENTED.asRuntimeException());
      return;
    }
    ((ServerCallStreamObserver<?>) out).setOnCancelHandler(() -> listeners.remove(out));
    listeners.add(out);
  }

  /** Sends each listener a heartbeat, and waits until the next is due. */
  void beat() throws InterruptedException {
    var heartbeat = ClusterHeartbeatsResponse.newBuilder().setHeader(header()).setNextWithinMs(900);
    listeners.forEach(out -> out.onNext(heartbeat.build()));
    Thread.sleep(100);
  }

  @Override
  public void range(RangeRequest request, StreamObserver<RangeResponse> out) {
    reads.incrementAndGet();
    answer(out, readsProceed, found.toBuilder().setHeader(header())::build);
  }

  @Override
  public void txn(TxnRequest request, StreamObserver<TxnResponse> out) {
    answer(out, write.apply(request), TxnResponse::getDefaultInstance);
  }

  @Override
  public void close() {
    server.shutdownNow();
  }

  private static final class Sessions extends SessionGrpc.SessionImplBase {
    @Override
    public void open(SessionOpenRequest request, StreamObserver<SessionOpenResponse> out) {
      answer(out, DONE, SessionOpenResponse.newBuilder().setSessionId(7)::build);
    }
  }

  private static final class Watches extends WatchGrpc.WatchImplBase {
    @Override
    public StreamObserver<WatchRequest> watch(StreamObserver<WatchResponse> out) {
      out.onNext(WatchResponse.getDefaultInstance());
      return new StreamObserver<>() {
        @Override
        public void onNext(WatchRequest request) {}

        @Override
        public void onError(Throwable error) {}

        @Override
        public void onCompleted() {}
      };
    }
  }
}
