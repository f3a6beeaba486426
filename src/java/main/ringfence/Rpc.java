package ringfence;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.Context;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.Function;
import ringfence.v1.AccessGrpc;
import ringfence.v1.AccessOuterClass.AccessLoginRequest;
import ringfence.v1.AccessOuterClass.AccessLoginResponse;
import ringfence.v1.ClusterGrpc;
import ringfence.v1.ClusterOuterClass.ClusterHeartbeatsRequest;
import ringfence.v1.ClusterOuterClass.ClusterHeartbeatsResponse;
import ringfence.v1.ClusterOuterClass.ClusterMembersRequest;
import ringfence.v1.ClusterOuterClass.ClusterMembersResponse;
import ringfence.v1.Common.ResponseHeader;
import ringfence.v1.ElectionGrpc;
import ringfence.v1.ElectionOuterClass.ElectionLeaderRequest;
import ringfence.v1.ElectionOuterClass.ElectionLeaderResponse;
import ringfence.v1.ElectionOuterClass.ElectionObserveRequest;
import ringfence.v1.ElectionOuterClass.ElectionProclaimOnceRequest;
import ringfence.v1.ElectionOuterClass.ElectionProclaimResponse;
import ringfence.v1.KvGrpc;
import ringfence.v1.KvOuterClass.RangeRequest;
import ringfence.v1.KvOuterClass.RangeResponse;
import ringfence.v1.KvOuterClass.TxnRequest;
import ringfence.v1.KvOuterClass.TxnResponse;
import ringfence.v1.LockGrpc;
import ringfence.v1.LockOuterClass.LockAcquireRequest;
import ringfence.v1.LockOuterClass.LockAcquireResponse;
import ringfence.v1.LockOuterClass.LockDescribeRequest;
import ringfence.v1.LockOuterClass.LockDescribeResponse;
import ringfence.v1.LockOuterClass.LockValidateRequest;
import ringfence.v1.LockOuterClass.LockValidateResponse;
import ringfence.v1.SessionGrpc;
import ringfence.v1.SessionOuterClass.SessionCloseRequest;
import ringfence.v1.SessionOuterClass.SessionCloseResponse;
import ringfence.v1.SessionOuterClass.SessionOpenRequest;
import ringfence.v1.SessionOuterClass.SessionOpenResponse;
import ringfence.v1.SessionOuterClass.SessionRenewRequest;
import ringfence.v1.SessionOuterClass.SessionRenewResponse;
import ringfence.v1.WatchGrpc;
import ringfence.v1.WatchOuterClass.WatchRequest;
import ringfence.v1.WatchOuterClass.WatchResponse;

/** A gRPC method, and the way to the header of its answers. */
record Rpc<Q, A>(MethodDescriptor<Q, A> method, Function<A, ResponseHeader> header) {
  static final Rpc<ClusterMembersRequest, ClusterMembersResponse> MEMBERS =
      new Rpc<>(ClusterGrpc.getMembersMethod(), ClusterMembersResponse::getHeader);
  static final Rpc<ClusterHeartbeatsRequest, ClusterHeartbeatsResponse> HEARTBEATS =
      new Rpc<>(ClusterGrpc.getHeartbeatsMethod(), ClusterHeartbeatsResponse::getHeader);
  static final Rpc<AccessLoginRequest, AccessLoginResponse> LOGIN =
      new Rpc<>(AccessGrpc.getLoginMethod(), AccessLoginResponse::getHeader);
  static final Rpc<SessionOpenRequest, SessionOpenResponse> OPEN =
      new Rpc<>(SessionGrpc.getOpenMethod(), SessionOpenResponse::getHeader);
  static final Rpc<SessionRenewRequest, SessionRenewResponse> RENEW =
      new Rpc<>(SessionGrpc.getRenewOnceMethod(), SessionRenewResponse::getHeader);
  static final Rpc<SessionCloseRequest, SessionCloseResponse> CLOSE =
      new Rpc<>(SessionGrpc.getCloseMethod(), SessionCloseResponse::getHeader);
  static final Rpc<LockAcquireRequest, LockAcquireResponse> ACQUIRE =
      new Rpc<>(LockGrpc.getAcquireMethod(), LockAcquireResponse::getHeader);
  static final Rpc<LockValidateRequest, LockValidateResponse> VALIDATE =
      new Rpc<>(LockGrpc.getValidateMethod(), LockValidateResponse::getHeader);
  static final Rpc<LockDescribeRequest, LockDescribeResponse> DESCRIBE =
      new Rpc<>(LockGrpc.getDescribeMethod(), LockDescribeResponse::getHeader);
  static final Rpc<ElectionLeaderRequest, ElectionLeaderResponse> LEADER =
      new Rpc<>(ElectionGrpc.getLeaderMethod(), ElectionLeaderResponse::getHeader);
  static final Rpc<ElectionObserveRequest, ElectionLeaderResponse> OBSERVE =
      new Rpc<>(ElectionGrpc.getObserveMethod(), ElectionLeaderResponse::getHeader);
  static final Rpc<ElectionProclaimOnceRequest, ElectionProclaimResponse> PROCLAIM =
      new Rpc<>(ElectionGrpc.getProclaimOnceMethod(), ElectionProclaimResponse::getHeader);
  static final Rpc<RangeRequest, RangeResponse> RANGE =
      new Rpc<>(KvGrpc.getRangeMethod(), RangeResponse::getHeader);
  static final Rpc<TxnRequest, TxnResponse> TXN =
      new Rpc<>(KvGrpc.getTxnMethod(), TxnResponse::getHeader);
  static final Rpc<WatchRequest, WatchResponse> WATCH =
      new Rpc<>(WatchGrpc.getWatchMethod(), WatchResponse::getHeader);

  /** No listener of the library blocks, so they run on the transport's thread. */
  private static final CallOptions DIRECT = CallOptions.DEFAULT.withExecutor(Runnable::run);

  ClientCall<Q, A> newCall(Channel channel) {
    // The caller may be serving a gRPC request, whose end must not cancel a release.
    Context callers = Context.ROOT.attach();
    try {
      return channel.newCall(method, DIRECT);
    } finally {
      Context.ROOT.detach(callers);
    }
  }

  /** Sends a request, whose answer must pass the check. Failing the future cancels the call. */
  CompletableFuture<A> send(
      Channel channel, Metadata headers, Q request, Consumer<ResponseHeader> check) {
    var answer = new CompletableFuture<A>();
    ClientCall<Q, A> call = newCall(channel);
    call.start(
        new ClientCall.Listener<>() {
          @Override
          public void onMessage(A message) {
            try {
              check.accept(header.apply(message));
              answer.complete(message);
            } catch (StatusRuntimeException foreign) {
              answer.completeExceptionally(foreign);
            }
          }

          @Override
          public void onClose(Status status, Metadata trailers) {
            if (!answer.isDone()) {
              answer.completeExceptionally(status.asRuntimeException(trailers));
            }
          }
        },
        headers);
    call.request(2);
    call.sendMessage(request);
    call.halfClose();
    answer.exceptionally(
        error -> {
          call.cancel("the client stopped waiting", null);
          return null;
        });
    return answer;
  }
}
