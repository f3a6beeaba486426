import static io.grpc.Status.Code.*;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import io.grpc.*;
import io.grpc.stub.MetadataUtils;
import java.security.SecureRandom;
import java.util.*;
import java.util.concurrent.Executors;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BiConsumer;
import ringfence.v1.*;
import ringfence.v1.LockOuterClass.*;
import ringfence.v1.SessionOuterClass.*;

public class Locked {
    static final Set<Status.Code> FINAL =
        Set.of(INVALID_ARGUMENT, FAILED_PRECONDITION, PERMISSION_DENIED, UNAUTHENTICATED, UNIMPLEMENTED);
    static final List<ManagedChannel> members = new ArrayList<>();
    static volatile long validUntil;
    static volatile boolean isLost;
    // The end of the work cancels the poll, so that the release need not wait for it.
    static final Context.CancellableContext working = Context.ROOT.withCancellation();

    static void work(long token) {
        for (int step = 1; step <= 10; step++) {
            if (System.nanoTime() - validUntil >= 0) {
                System.err.println("the lock is lost");
                isLost = true;
                return;
            }
            System.out.println("step " + step + " with token " + token); // Your work.
            LockSupport.parkNanos(300_000_000);
        }
    }

    /** Tries the members in turn, until one answers. */
    static void call(BiConsumer<Channel, Long> send) throws InterruptedException {
        for (long timeout = 1000; ; ) {
            long sent = System.nanoTime();
            try {
                send.accept(members.get(0), timeout);
                return;
            } catch (StatusRuntimeException error) {
                if (error.getStatus().getCode() == NOT_FOUND || Context.current().isCancelled()) return;
                if (FINAL.contains(error.getStatus().getCode())) throw error;
                timeout = Math.min(Math.max(1000, (System.nanoTime() - sent) / 1_000_000 * 3 / 2), 4000);
                members.get(0).resetConnectBackoff();
                Collections.rotate(members, 1);
                Thread.sleep(50);
            }
        }
    }

    public static void main(String[] args) throws Exception {
        var local = "127.0.0.1:7601,127.0.0.1:7602,127.0.0.1:7603";
        for (var address : System.getenv().getOrDefault("RINGFENCE_ENDPOINTS", local).split(",")) {
            members.add(Grpc.newChannelBuilder(address, InsecureChannelCredentials.create()).build());
        }
        var request = LockHoldRequest.newBuilder().setName(args[0]).setHolderId(new SecureRandom().nextLong() >>> 1);
        Thread work = null;
        Context outside = working.attach();
        while (request.getState() != HoldState.HOLD_STATE_LOST && !working.isCancelled()) {
            call((member, timeout) -> {
                long sent = System.nanoTime();
                var answer = LockGrpc.newBlockingStub(member)
                    .withDeadlineAfter(timeout, MILLISECONDS).hold(request.build());
                validUntil = sent + answer.getValidMs() * 1_000_000;
                request.setToken(answer.getToken()).setState(answer.getState());
            });
            if (work == null && request.getState() != HoldState.HOLD_STATE_WAITING) {
                long token = request.getToken();
                work = new Thread(() -> {
                    try (working) {
                        work(token);
                    }
                });
                work.start();
            }
        }
        working.detach(outside);
        work.join();
        var cause = new Metadata();
        if (isLost) {
            cause.put(Metadata.Key.of("ringfence-gave-up", Metadata.ASCII_STRING_MARSHALLER), "unrenewed");
            // The cluster may be out of reach, so the attempts to say why have a limit.
            Executors.newSingleThreadScheduledExecutor().schedule(() -> System.exit(1), 5000, MILLISECONDS);
        }
        var close = SessionCloseRequest.newBuilder().setSessionId(request.getHolderId()).build();
        call((member, timeout) -> SessionGrpc.newBlockingStub(member)
            .withInterceptors(MetadataUtils.newAttachHeadersInterceptor(cause))
            .withDeadlineAfter(timeout, MILLISECONDS).close(close));
        if (isLost) System.exit(1);
    }
}
