import static com.google.protobuf.ByteString.copyFromUtf8;

import io.grpc.*;
import io.grpc.stub.MetadataUtils;
import java.io.*;
import java.net.InetSocketAddress;
import java.net.URI;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.TimeUnit;
import java.util.function.LongFunction;
import ringfence.v1.*;
import ringfence.v1.Common.*;
import ringfence.v1.ElectionOuterClass.*;
import ringfence.v1.KvOuterClass.*;
import ringfence.v1.LockOuterClass.*;
import ringfence.v1.SessionOuterClass.*;
import ringfence.v1.WatchOuterClass.*;

public class Coordinate {
    static final String LOCAL = "127.0.0.1:7601,127.0.0.1:7602,127.0.0.1:7603";
    static final long TTL_MS = 10_000;
    static final Map<String, ?> SERVICE_CONFIG = Map.of("methodConfig", List.of(Map.of("timeout", "3s",
        "name", List.of(Map.of("service", "ringfence.v1.Session"), Map.of("service", "ringfence.v1.Kv")))));

    static final Set<Status.Code> INTERRUPTED =
        EnumSet.of(Status.Code.UNAVAILABLE, Status.Code.DEADLINE_EXCEEDED, Status.Code.UNKNOWN);

    final ManagedChannel channel = connect();
    final SessionGrpc.SessionBlockingStub sessions = SessionGrpc.newBlockingStub(channel);
    volatile long validUntil;
    long session;

    static ManagedChannel connect() {
        NameResolverRegistry.getDefaultRegistry().register(new Members());
        return Grpc.newChannelBuilder("members:///", InsecureChannelCredentials.create())
            .defaultLoadBalancingPolicy("round_robin").defaultServiceConfig(SERVICE_CONFIG)
            .keepAliveTime(10, TimeUnit.SECONDS).keepAliveTimeout(3, TimeUnit.SECONDS).intercept(new Login()).build();
    }

    static long now() {
        return System.nanoTime() / 1_000_000;
    }

    static void sleep(long ms) {
        try {
            Thread.sleep(ms);
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    boolean alive() {
        return now() < validUntil;
    }

    void open() {
        var owner = "java " + ProcessHandle.current().pid();
        var request = SessionOpenRequest.newBuilder().setTtlMs(TTL_MS).setOwner(owner).build();
        session = repeat(attempt -> {
            validUntil = now() + TTL_MS;
            return sessions.open(request);
        }).getSessionId();
        var renewals = new Thread(this::renew);
        renewals.setDaemon(true);
        renewals.start();
    }

    void renew() {
        var request = SessionRenewRequest.newBuilder().addSessionIds(session).build();
        while (alive()) {
            long sent = now();
            try {
                boolean renewed = sessions.renewOnce(request).getRenewals(0).getAlive();
                validUntil = renewed ? sent + TTL_MS * 99 / 100 : sent;
                sleep(TTL_MS / 3);
            } catch (StatusRuntimeException error) {
                sleep(200);
            }
        }
    }

    /** Retries a call that is safe to repeat. */
    <T> T repeat(LongFunction<T> call) {
        for (long attempt = 1; ; attempt++) {
            try {
                return call.apply(attempt);
            } catch (StatusRuntimeException error) {
                if (!INTERRUPTED.contains(error.getStatus().getCode()) || !alive()) throw error;
                System.err.println(error.getMessage());
                sleep(200);
            }
        }
    }

    void work(String name, long token) {
        for (int step = 1; step <= 10; step++) {
            if (!alive() || !save(name, token, step)) throw new IllegalStateException("lost");
            sleep(300);
        }
    }

    /** Fails once the token no longer owns the lock. */
    boolean save(String name, long token, int step) {
        var value = copyFromUtf8(token + " " + step);
        var put = PutRequest.newBuilder().setKey(copyFromUtf8("work/" + name)).setValue(value);
        var ours = Compare.newBuilder().setKey(copyFromUtf8(name)).setHolds(token);
        // Keeps a late copy of this write from undoing the next step.
        var id = RequestId.newBuilder().setSessionId(session).setSequence(step);
        var write = TxnRequest.newBuilder().setRequestId(id).addCompare(ours)
            .addThen(TxnOp.newBuilder().setPut(put)).build();
        return repeat(attempt -> KvGrpc.newBlockingStub(channel).txn(write)).getSucceeded();
    }

    void watch(String prefix) throws InterruptedException {
        long following = 0; // The next revision; 0 asks for a snapshot.
        for (; ; sleep(200)) {
            var create = WatchCreate.newBuilder().setWatchId(1).setKey(copyFromUtf8(prefix)).setPrefix(true)
                .setFragment(true).setStartRevision(following).setSnapshot(following == 0);
            long stateRevision = 0;
            var state = new ArrayList<KeyValue>();
            var events = new ArrayList<Event>();
            try {
                var stream = WatchGrpc.newBlockingV2Stub(channel).watch();
                stream.write(WatchRequest.newBuilder().setCreate(create).build());
                stream.halfClose();
                for (WatchResponse answer; (answer = stream.read()) != null; ) {
                    if (answer.hasSnapshot()) {
                        var part = answer.getSnapshot();
                        if (part.getRevision() != stateRevision) state.clear();
                        stateRevision = part.getRevision();
                        state.addAll(part.getKvsList());
                        if (!part.getComplete()) continue;
                        System.out.println("state of revision " + stateRevision);
                        for (var kv : state) show("is", kv);
                        following = stateRevision + 1;
                    } else if (answer.hasEvents()) {
                        events.addAll(answer.getEvents().getEventsList());
                        if (answer.getEvents().getMore()) continue;
                        for (var event : events) {
                            show(event.getKind() == Event.Kind.KIND_DELETE ? "delete" : "put", event.getKv());
                            following = event.getKv().getModRevision() + 1;
                        }
                        events.clear();
                    } else if (answer.hasProgress()) {
                        following = answer.getProgress().getRevision() + 1;
                    } else if (answer.hasCanceled()) {
                        var reason = answer.getCanceled().getReason();
                        if (reason == WatchCanceled.Reason.REASON_INVALID)
                            throw new IllegalArgumentException(answer.getCanceled().getMessage());
                        if (reason != WatchCanceled.Reason.REASON_UNAVAILABLE) following = 0;
                    }
                }
            } catch (StatusException error) {
                System.err.println(error.getMessage());
            }
        }
    }

    static void show(String what, KeyValue kv) {
        String key = kv.getKey().toStringUtf8(), value = kv.getValue().toStringUtf8();
        System.out.println(what + " " + kv.getModRevision() + " " + key + " " + value);
    }

    Claim claim(String[] arguments, long attempt) {
        var name = copyFromUtf8(arguments[1]);
        if (arguments[0].equals("lock")) {
            var request = LockAcquireRequest.newBuilder().setName(name).setSessionId(session).setAttempt(attempt);
            return LockGrpc.newBlockingStub(channel).acquire(request.build()).getClaim();
        }
        var request = ElectionCampaignRequest.newBuilder().setName(name).setSessionId(session).setAttempt(attempt)
            .setValue(copyFromUtf8(arguments[2]));
        return ElectionGrpc.newBlockingStub(channel).campaign(request.build()).getClaim();
    }

    public static void main(String[] arguments) throws InterruptedException {
        var app = new Coordinate();
        if (arguments[0].equals("watch")) app.watch(arguments[1]);
        app.open();
        long token = app.repeat(attempt -> app.claim(arguments, attempt)).getToken();
        System.out.println("ours, with token " + token);
        app.work(arguments[1], token);
        try {
            var close = SessionCloseRequest.newBuilder().setSessionId(app.session).build();
            app.repeat(attempt -> app.sessions.close(close));
        } catch (StatusRuntimeException error) {
            // An earlier attempt closed it, or it expires.
        }
    }

    /** Sends the token, which may have been renewed since the last call. */
    static class Login implements ClientInterceptor {
        static final Metadata.Key<String> KEY = Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);

        @Override public <Q, A> ClientCall<Q, A> interceptCall(MethodDescriptor<Q, A> method, CallOptions options, Channel next) {
            var headers = new Metadata();
            var file = System.getenv("RINGFENCE_CREDENTIALS");
            try {
                if (file != null) headers.put(KEY, "Bearer " + Files.readString(Path.of(file)).strip());
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
            var signed = ClientInterceptors.interceptForward(next, MetadataUtils.newAttachHeadersInterceptor(headers));
            return signed.newCall(method, options);
        }
    }

    /** Gives the channel the members' addresses. */
    static class Members extends NameResolverProvider {
        @Override public String getDefaultScheme() {
            return "members";
        }

        @Override protected boolean isAvailable() {
            return true;
        }

        @Override protected int priority() {
            return 5;
        }

        @Override public NameResolver newNameResolver(URI target, NameResolver.Args ignored) {
            var members = System.getenv().getOrDefault("RINGFENCE_ENDPOINTS", LOCAL);
            var addresses = new ArrayList<EquivalentAddressGroup>();
            for (String member : members.replace("http://", "").split(",")) {
                var uri = URI.create("//" + member);
                addresses.add(new EquivalentAddressGroup(new InetSocketAddress(uri.getHost(), uri.getPort())));
            }
            return new NameResolver() {
                @Override public String getServiceAuthority() {
                    return "ringfence";
                }

                @Override public void start(Listener2 listener) {
                    var found = StatusOr.<List<EquivalentAddressGroup>>fromValue(addresses);
                    listener.onResult(ResolutionResult.newBuilder().setAddressesOrError(found).build());
                }

                @Override public void shutdown() {}
            };
        }
    }
}
