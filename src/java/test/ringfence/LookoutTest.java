package ringfence;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Server;
import io.grpc.Status;
import io.grpc.netty.NettyServerBuilder;
import io.grpc.stub.ServerCallStreamObserver;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import ringfence.v1.ClusterGrpc;
import ringfence.v1.ClusterOuterClass.ClusterMembersRequest;
import ringfence.v1.ClusterOuterClass.ClusterMembersResponse;
import ringfence.v1.Common.Consistency;
import ringfence.v1.Common.ResponseHeader;
import ringfence.v1.KvGrpc;
import ringfence.v1.KvOuterClass.RangeRequest;
import ringfence.v1.KvOuterClass.RangeResponse;

/** Slow calls at a fake leader. The client also knows a follower, and a member that refuses. */
@Timeout(300)
class LookoutTest {
  private static final int CALLS = 20;

  /** A fake member's view of the cluster. */
  private record Belief(long cluster, long leader, long term) {}

  /** Answers pings only while it believes that it leads, so no survey picks a follower. */
  private static final class FakeMember implements ClusterGrpc.AsyncService, KvGrpc.AsyncService {
    final long id;
    final AtomicInteger reads = new AtomicInteger();
    final AtomicInteger pings = new AtomicInteger();
    final AtomicInteger questions = new AtomicInteger();

    /** Reads wait for this. */
    final CompletableFuture<Void> proceed = new CompletableFuture<>();

    volatile Belief belief = new Belief(1, 1, 5);

    /** The member adopts this belief when a client abandons a read. */
    volatile Belief later = belief;

    FakeMember(long id) {
      this.id = id;
    }

    ResponseHeader.Builder header(Belief known) {
      var header = ResponseHeader.newBuilder().setNodeId(id);
      return header.setClusterId(known.cluster).setTerm(known.term);
    }

    @Override
    public void members(ClusterMembersRequest request, StreamObserver<ClusterMembersResponse> out) {
      Belief known = belief;
      boolean isStale = request.getConsistency() == Consistency.CONSISTENCY_STALE;
      (isStale ? questions : pings).incrementAndGet();
      if (!isStale && known.leader != id) {
        out.onError(Status.UNAVAILABLE.asRuntimeException());
        return;
      }
      var answer = ClusterMembersResponse.newBuilder().setHeader(header(known));
      out.onNext(answer.setLeader(known.leader).build());
      out.onCompleted();
    }

    @Override
    public void range(RangeRequest request, StreamObserver<RangeResponse> out) {
      ((ServerCallStreamObserver<RangeResponse>) out).setOnCancelHandler(() -> belief = later);
      reads.incrementAndGet();
      proceed.thenRun(
          () -> {
            out.onNext(RangeResponse.newBuilder().setHeader(header(belief)).build());
            out.onCompleted();
          });
    }
  }

  private final FakeMember leader = new FakeMember(1);
  private final FakeMember follower = new FakeMember(2);
  private final List<Server> servers = new ArrayList<>();
  private Ringfence client;

  private String serve(FakeMember... members) throws IOException {
    var builder = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0));
    for (FakeMember member : members) {
      builder.addService(ClusterGrpc.bindService(member)).addService(KvGrpc.bindService(member));
    }
    Server server = builder.build().start();
    servers.add(server);
    return "127.0.0.1:" + server.getPort();
  }

  @BeforeEach
  void connect() throws Exception {
    Settings settings = Ringfence.builder().environment(Map.of()).timeout(Duration.ofMinutes(1));
    client = settings.endpoints(serve(leader), serve(follower), serve()).connect();
  }

  @AfterEach
  void close() {
    client.close();
    servers.forEach(Server::shutdownNow);
  }

  /** The old leader passes every ping until the client abandons a call, so pings can't help. */
  @Test
  void slowCallMovesToTheSuccessor() throws Exception {
    leader.later = new Belief(1, 2, 6);
    follower.belief = leader.later;
    follower.proceed.complete(null);
    assertEquals(List.of(), client.kv().list("key"));
    assertEquals(1, follower.reads.get());
  }

  @Test
  void followerNamesSameLeader() throws Exception {
    slowLeaderKeepsItsCallsAndTheQuestionsEnd(new Belief(1, 1, 5));
  }

  @Test
  void followerNamesSameLeaderInLaterTerm() throws Exception {
    slowLeaderKeepsItsCallsAndTheQuestionsEnd(new Belief(1, 1, 6));
  }

  @Test
  void followerNamesNoLeader() throws Exception {
    slowLeaderKeepsItsCallsAndTheQuestionsEnd(new Belief(1, 0, 6));
  }

  @Test
  void followerNamesEarlierLeader() throws Exception {
    slowLeaderKeepsItsCallsAndTheQuestionsEnd(new Belief(1, 3, 4));
  }

  @Test
  void followerNamesLeaderOfAnotherCluster() throws Exception {
    slowLeaderKeepsItsCallsAndTheQuestionsEnd(new Belief(2, 3, 6));
  }

  private void slowLeaderKeepsItsCallsAndTheQuestionsEnd(Belief ofFollower) throws Exception {
    follower.belief = ofFollower;
    long begun = System.nanoTime();
    var readers = new ArrayList<FutureTask<List<Entry>>>();
    for (int i = 0; i < CALLS; i++) {
      readers.add(new FutureTask<>(() -> client.kv().list("key")));
      new Thread(readers.get(i)).start();
    }
    while (leader.reads.get() < CALLS) {
      Thread.sleep(1);
    }
    final long allowed = (Duration.ofNanos(System.nanoTime() - begun).toMillis() + 2000) / 200 + 4;
    Thread.sleep(5000);
    leader.proceed.complete(null);
    for (var reader : readers) {
      assertEquals(List.of(), reader.get());
    }
    assertEquals(CALLS, leader.reads.get());
    // A survey sends a ping with each of its questions.
    int asked = follower.questions.get() - follower.pings.get();
    assertTrue(asked <= allowed, "the client asked " + asked + " times, more than " + allowed);
  }
}
