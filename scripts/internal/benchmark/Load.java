import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.stream.LongStream;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryOneTime;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;

/**
 * Loads servers through ZooKeeper's Java client and Curator.
 *
 * <p>Reads lines of {@code HOSTS WORKLOAD SIZE CLIENTS SECONDS}. For each, it prints {@code begin}
 * once the nodes are prepared, and then the result as JSON. A failed operation ends the program.
 */
public final class Load {
    static final byte[] VALUE = new byte[256];
    static final int CREATES_PER_MULTI = 100;
    /** More writes than a watcher can fall behind. */
    static final int WRITES_REMEMBERED = 1 << 18;
    static final ExecutorService THREADS = Executors.newCachedThreadPool();

    interface Operation {
        void run() throws Exception;
    }

    final String hosts;
    final Map<String, CuratorFramework> sessions = new HashMap<>();
    final Set<String> parents = new HashSet<>();

    Load(String hosts) {
        this.hosts = hosts;
    }

    /** Sessions are spread evenly over the members, so that chance favours no system. */
    CuratorFramework session(String name, int number) throws Exception {
        var client = sessions.get(name + number);
        if (client == null) {
            var members = hosts.split(",");
            client = CuratorFrameworkFactory.builder()
                .connectString(members[number % members.length]).ensembleTracker(false)
                .retryPolicy(new RetryOneTime(100)).build();
            client.start();
            client.blockUntilConnected();
            sessions.put(name + number, client);
        }
        return client;
    }

    /** Returns the path of a node with the children 0 to size - 1, which the client can see. */
    String parent(ZooKeeper zk, int size) throws Exception {
        var parent = "/parent-of-" + size;
        if (parents.add(parent)) {
            zk.create(parent, VALUE, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
            var creates = new ArrayList<Op>();
            for (int child = 0; child < size; child++) {
                var path = parent + "/" + child;
                creates.add(Op.create(path, VALUE, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT));
                if (creates.size() == CREATES_PER_MULTI || child == size - 1) {
                    zk.multi(creates);
                    creates.clear();
                }
            }
        }
        sync(zk, parent).get();
        return parent;
    }

    static CompletableFuture<Void> sync(ZooKeeper zk, String node) {
        var done = new CompletableFuture<Void>();
        zk.sync(node, (code, path, context) -> complete(done, code), null);
        return done;
    }

    static void complete(CompletableFuture<Void> done, int code) {
        if (code == 0) done.complete(null);
        else done.completeExceptionally(KeeperException.create(KeeperException.Code.get(code)));
    }

    static String anyChild(String parent, int size) {
        return parent + "/" + ThreadLocalRandom.current().nextInt(size);
    }

    static Operation lock(CuratorFramework client, String path) {
        var mutex = new InterProcessMutex(client, path);
        return () -> {
            mutex.acquire();
            mutex.release();
        };
    }

    /** All clients share one session that watches `size` nodes. Each fires and resets one watch. */
    Operation watch(int size, int number) throws Exception {
        var zk = session("watcher of " + size, 0).getZookeeperClient().getZooKeeper();
        var parent = parent(zk, size);
        if (number == 0) {
            var replies = new ArrayList<CompletableFuture<Void>>();
            for (int child = 0; child < size; child++) {
                var done = new CompletableFuture<Void>();
                zk.exists(parent + "/" + child, true,
                    (code, path, context, stat) -> complete(done, code), null);
                replies.add(done);
            }
            for (var reply : replies) reply.get();
        }
        var own = parent + "/" + number % size;
        var events = new Semaphore(0);
        Watcher watcher = event -> events.release();
        return () -> {
            zk.getData(own, watcher, null);
            zk.setData(own, VALUE, -1);
            events.acquire();
        };
    }

    Operation prepare(String workload, int size, int number) throws Exception {
        var client = session("client", number);
        var zk = client.getZookeeperClient().getZooKeeper();
        var parent = parent(zk, size);
        return switch (workload) {
            case "put" -> () -> zk.setData(anyChild(parent, size), VALUE, -1);
            case "get" -> () -> {
                // The session's order puts the read after the sync, so both are sent at once.
                var path = anyChild(parent, size);
                var synced = sync(zk, path);
                zk.getData(path, false, null);
                synced.get();
            };
            case "lock" -> lock(client, "/locks/" + number);
            case "handoff" -> lock(client, "/locks/shared");
            case "children" -> () -> {
                var path = zk.create(anyChild(parent, size) + "-", VALUE, Ids.OPEN_ACL_UNSAFE,
                    CreateMode.PERSISTENT_SEQUENTIAL);
                zk.exists(parent, false);
                zk.delete(path, -1);
            };
            case "watches" -> watch(size, number);
            default -> throw new IllegalArgumentException("unknown workload " + workload);
        };
    }

    /** Returns the nanoseconds that each repetition took. */
    static LongStream repeat(Operation operation, int seconds) throws Exception {
        var latencies = LongStream.builder();
        long now = System.nanoTime();
        for (long end = now + seconds * 1_000_000_000L; now - end < 0; ) {
            long begun = now;
            operation.run();
            now = System.nanoTime();
            latencies.add(now - begun);
        }
        return latencies.build();
    }

    /**
     * Each client watches all nodes, while one writer changes them. An operation is one event at
     * one client, and lasts from the start of the write. Clients don't read the changed node.
     */
    void fanOut(int size, int clients, int seconds) throws Exception {
        var writes = new AtomicLongArray(WRITES_REMEMBERED);
        var arrived = new Semaphore(0);
        var watchers = new ArrayList<ZooKeeper>();
        var latencies = new ArrayList<LongStream.Builder>();
        var writer = session("client", 0).getZookeeperClient().getZooKeeper();
        var parent = parent(writer, size);
        for (int number = 0; number < clients; number++) {
            var zk = session("client", number).getZookeeperClient().getZooKeeper();
            var own = LongStream.builder();
            int[] seen = {0};
            // Without this, a member that lags could report writes of the previous workload.
            sync(zk, parent).get();
            zk.addWatch(parent, event -> {
                if (event.getType() != Watcher.Event.EventType.NodeDataChanged) return;
                own.add(System.nanoTime() - writes.get(seen[0]++ % WRITES_REMEMBERED));
                arrived.release();
            }, AddWatchMode.PERSISTENT_RECURSIVE);
            watchers.add(zk);
            latencies.add(own);
        }
        System.out.println("begin");
        long begun = System.nanoTime();
        int written = 0;
        for (; System.nanoTime() - begun < seconds * 1_000_000_000L; written++) {
            writes.set(written % WRITES_REMEMBERED, System.nanoTime());
            writer.setData(parent + "/" + written % size, VALUE, -1);
        }
        if (!arrived.tryAcquire(written * clients, 30, TimeUnit.SECONDS)) {
            throw new IllegalStateException("events are missing");
        }
        report(latencies.stream().map(LongStream.Builder::build).toList(), begun);
        for (var zk : watchers) zk.removeAllWatches(parent, Watcher.WatcherType.Any, false);
    }

    void measure(String workload, int size, int clients, int seconds) throws Exception {
        if (workload.equals("watch")) {
            fanOut(size, clients, seconds);
            return;
        }
        var tasks = new ArrayList<Callable<LongStream>>();
        for (int number = 0; number < clients; number++) {
            var operation = prepare(workload, size, number);
            tasks.add(() -> repeat(operation, seconds));
        }
        System.out.println("begin");
        long begun = System.nanoTime();
        List<LongStream> results = new ArrayList<>();
        for (var task : THREADS.invokeAll(tasks)) results.add(task.get());
        report(results, begun);
    }

    static void report(List<LongStream> results, long begun) {
        double took = (System.nanoTime() - begun) / 1e9;
        long[] all = results.stream().flatMapToLong(one -> one).sorted().toArray();
        System.out.printf(Locale.ROOT,
            "{\"ops\": %d, \"ops_per_s\": %f, \"p50_ms\": %f, \"p99_ms\": %f, \"max_ms\": %f}%n",
            all.length, all.length / took, all[all.length / 2] / 1e6,
            all[(int) (all.length * 0.99)] / 1e6, all[all.length - 1] / 1e6);
    }

    public static void main(String[] arguments) {
        ThreadLocalRandom.current().nextBytes(VALUE);
        var systems = new HashMap<String, Load>();
        try (var input = new Scanner(System.in)) {
            while (input.hasNext()) {
                systems.computeIfAbsent(input.next(), Load::new)
                    .measure(input.next(), input.nextInt(), input.nextInt(), input.nextInt());
            }
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }
}
