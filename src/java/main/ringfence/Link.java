package ringfence;

import io.grpc.ChannelCredentials;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.Metadata;
import io.grpc.stub.MetadataUtils;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import ringfence.v1.ClusterOuterClass.ClusterMembersRequest;
import ringfence.v1.ClusterOuterClass.ClusterMembersResponse;
import ringfence.v1.Common.Consistency;

/** A connection to one address of a host. gRPC never sees the name, so no lookup can break it. */
final class Link {
  final Host host;
  final String ip;
  final ChannelCredentials credentials;
  final ManagedChannel channel;
  final Traffic traffic = new Traffic();

  /** Counts the answers to the client's work, but not to a survey. */
  final AtomicLong answers = new AtomicLong();

  /** Connects only when a ping or a renewal is stuck behind a transfer on the channel. */
  final ManagedChannel bypass;

  /** Connects only when the client has very many feeds. */
  final ManagedChannel crowd;

  final String target;

  Link(Host host, String ip, ChannelCredentials credentials) {
    this.host = host;
    this.ip = ip;
    this.credentials = credentials;
    target = ip + host.address.substring(host.name.length());
    // An idle connection stays, so that a failover doesn't wait for a handshake.
    channel = builder().intercept(traffic).idleTimeout(365, TimeUnit.DAYS).build();
    bypass = builder().build();
    crowd = builder().intercept(traffic).build();
  }

  private ManagedChannelBuilder<?> builder() {
    String path = target.replace("%", "%25").replace("[", "%5B").replace("]", "%5D");
    // This client retries by itself, so a member that is cut off should refuse it at once.
    var impatient = new Metadata();
    impatient.put(Metadata.Key.of("ringfence-impatient", Metadata.ASCII_STRING_MARSHALLER), "true");
    return Grpc.newChannelBuilder("dns:///" + path, credentials)
        .intercept(MetadataUtils.newAttachHeadersInterceptor(impatient))
        .overrideAuthority(host.address)
        .proxyDetector(server -> null)
        .disableRetry()
        .disableServiceConfigLookUp()
        .keepAliveTime(10, TimeUnit.SECONDS)
        .keepAliveTimeout(10, TimeUnit.SECONDS);
  }

  /** Sends no token, because the member may belong to another cluster. */
  CompletableFuture<ClusterMembersResponse> ask(ManagedChannel via, boolean isFresh) {
    // gRPC's own pauses between connections grow to two minutes.
    via.resetConnectBackoff();
    var request =
        ClusterMembersRequest.newBuilder()
            .setConsistency(
                isFresh ? Consistency.CONSISTENCY_LINEARIZABLE : Consistency.CONSISTENCY_STALE);
    return Rpc.MEMBERS.send(via, new Metadata(), request.build(), header -> {});
  }

  /**
   * Uses the connection, so that a failover needn't wait for a handshake. The request also replaces
   * a connection that has broken, as when its member restarted.
   */
  void keepOpen() {
    ask(channel, false).orTimeout(Router.PROBE_TIMEOUT.toMillis(), TimeUnit.MILLISECONDS);
  }

  /** Returns whether this is the answering member's own address, and shows no proxy. */
  boolean isDirect(ClusterMembersResponse answer) {
    var here =
        answer.getMembersList().stream()
            .filter(member -> List.of(host.address, target).contains(member.getClientAddress()))
            .map(member -> member.getNodeId())
            .toList();
    return here.equals(List.of(answer.getHeader().getNodeId())) && !traffic.showsProxy;
  }

  void close() {
    bypass.shutdownNow();
    crowd.shutdownNow();
    channel.shutdownNow();
  }

  @Override
  public String toString() {
    return target.equals(host.address) ? target : host.address + " at " + ip;
  }
}
