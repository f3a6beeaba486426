import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.support.Observers;
import java.util.Arrays;

/** Takes a lock with etcd's client, and writes under its fencing token. Arguments: NAME STEPS. */
public class Locked {
    static final String LOCAL = "127.0.0.1:7601,127.0.0.1:7602,127.0.0.1:7603";

    public static void main(String[] arguments) throws Exception {
        if (arguments.length != 2) throw new IllegalArgumentException("usage: Locked NAME STEPS");
        var members = System.getenv().getOrDefault("RINGFENCE_ENDPOINTS", LOCAL).split(",");
        var urls = Arrays.stream(members).map(member -> member.contains("://") ? member : "http://" + member);
        try (var client = Client.builder().endpoints(urls.toArray(String[]::new)).build()) {
            var leases = client.getLeaseClient();
            long lease = leases.grant(10).get(30, SECONDS).getID();
            var renewals = leases.keepAlive(lease, Observers.observer(renewed -> {}));
            try {
                var key = client.getLockClient().lock(bytes(arguments[0]), lease).get().getKey();
                work(client, key, arguments[0], Integer.parseInt(arguments[1]));
            } finally {
                renewals.close();
                leases.revoke(lease).get(10, SECONDS); // Releases the lock.
            }
        }
    }

    static void work(Client client, ByteSequence key, String name, int steps) throws Exception {
        var claims = client.getKVClient().get(key).get(10, SECONDS).getKvs();
        if (claims.isEmpty()) throw new IllegalStateException("lost");
        long token = claims.get(0).getCreateRevision();
        System.out.println("ours, with token " + token);
        var isOwner = new Cmp(key, Cmp.Op.EQUAL, CmpTarget.createRevision(token));
        for (int step = 1; step <= steps; step++) {
            var put = Op.put(bytes("work/" + name), bytes(token + " " + step), PutOption.DEFAULT);
            var write = client.getKVClient().txn().If(isOwner).Then(put).commit();
            if (!write.get(10, SECONDS).isSucceeded()) throw new IllegalStateException("lost");
            Thread.sleep(300);
        }
    }

    static ByteSequence bytes(String text) {
        return ByteSequence.from(text, UTF_8);
    }
}
