import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.*;
import org.apache.curator.framework.recipes.leader.*;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;

/** Three Curator clients elect, lock and cache while each member is killed. */
public final class Recipes {
    static final String COUNTER = "/data/counter";
    static final AtomicInteger owners = new AtomicInteger();
    static final AtomicInteger leaders = new AtomicInteger();
    static final AtomicInteger counted = new AtomicInteger();
    static final AtomicLong newestToken = new AtomicLong();
    static volatile boolean stopping;

    final CuratorFramework client;
    final long session;
    final LeaderLatch latch;
    final AtomicInteger terms = new AtomicInteger();
    final AtomicInteger turns = new AtomicInteger();
    final Thread counter = new Thread(this::countUnderMutex);

    Recipes(String hosts) throws Exception {
        client = CuratorFrameworkFactory.newClient(hosts, new RetryForever(200));
        client.start();
        client.blockUntilConnected();
        session = currentSession();
        latch = new LeaderLatch(client, "/latch", "session " + session);
        latch.start();
        Checks.until("the candidate is queued", () -> latch.getOurPath() != null);
    }

    long currentSession() throws Exception {
        return client.getZookeeperClient().getZooKeeper().getSessionId();
    }

    void leadInTurns() {
        var selector = new LeaderSelector(client, "/selector", new LeaderSelectorListener() {
            @Override public void takeLeadership(CuratorFramework ignored) throws Exception {
                Checks.expect("selected leaders", leaders.incrementAndGet(), 1);
                Thread.sleep(100);
                terms.incrementAndGet();
                leaders.decrementAndGet();
            }

            @Override public void stateChanged(CuratorFramework ignored, ConnectionState state) {
                Checks.expect("session lost", state == ConnectionState.LOST, false);
            }
        });
        selector.autoRequeue();
        selector.start();
    }

    void countUnderMutex() {
        var mutex = new InterProcessMutex(client, "/mutex") {
            long token() throws Exception {
                return client.checkExists().forPath(getLockPath()).getCzxid();
            }
        };
        try {
            while (!stopping) {
                mutex.acquire();
                Checks.expect("owners of the mutex", owners.incrementAndGet(), 1);
                long token = mutex.token();
                Checks.expect("the token grows", token > newestToken.getAndSet(token), true);
                var read = new String(client.getData().forPath(COUNTER));
                Checks.expect("the previous owner's write", read, counted.toString());
                client.setData().forPath(COUNTER, ("" + counted.incrementAndGet()).getBytes());
                Thread.sleep(50);
                turns.incrementAndGet();
                owners.decrementAndGet();
                mutex.release();
            }
        } catch (Exception error) {
            throw new IllegalStateException(error);
        }
    }

    void awaitProgress() throws Exception {
        int termsBefore = terms.get();
        int turnsBefore = turns.get();
        Checks.until("the client is selected", () -> terms.get() > termsBefore + 1);
        Checks.until("the client gets the mutex", () -> turns.get() > turnsBefore + 1);
        Checks.expect("session", currentSession(), session);
    }

    /** CuratorCache uses a persistent watch; the deprecated caches use one-shot watches. */
    @SuppressWarnings("deprecation")
    List<Function<String, ChildData>> startCaches() throws Exception {
        var cache = CuratorCache.build(client, "/data");
        var tree = new TreeCache(client, "/data");
        var children = new PathChildrenCache(client, "/data", true);
        cache.start();
        tree.start();
        children.start();
        return List.of(
            path -> cache.get(path).orElse(null), tree::getCurrentData, children::getCurrentData);
    }

    static void awaitCached(List<Function<String, ChildData>> caches, String path, String value)
            throws Exception {
        for (var cache : caches) {
            Checks.until("cache " + caches.indexOf(cache) + " has " + path + " = " + value, () -> {
                var node = cache.apply(path);
                return node == null ? value == null : new String(node.getData()).equals(value);
            });
        }
    }

    static void awaitOnlyLeader(List<Recipes> candidates) throws Exception {
        var first = candidates.get(0).latch;
        Checks.until("the first candidate leads", first::hasLeadership);
        for (var other : candidates.subList(1, candidates.size())) {
            Checks.expect("a later candidate leads", other.latch.hasLeadership(), false);
        }
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler(Checks::fail);
        var all = new ArrayList<Recipes>();
        while (all.size() < 3) all.add(new Recipes(arguments[0]));
        var writer = all.get(0).client;
        writer.create().idempotent().creatingParentsIfNeeded().forPath(COUNTER, "0".getBytes());
        var caches = all.get(2).startCaches();
        awaitCached(caches, COUNTER, "0");
        awaitOnlyLeader(all);
        for (var one : all) {
            one.leadInTurns();
            one.counter.start();
        }
        for (var one : all) one.awaitProgress();

        Checks.awaitKills();

        for (var one : all) one.awaitProgress();
        stopping = true;
        for (var one : all) one.counter.join();
        awaitCached(caches, COUNTER, counted.toString());
        writer.create().idempotent().forPath("/data/late", "new".getBytes());
        awaitCached(caches, "/data/late", "new");
        writer.delete().idempotent().forPath("/data/late");
        awaitCached(caches, "/data/late", null);
        while (!all.isEmpty()) {
            awaitOnlyLeader(all);
            all.remove(0).latch.close();
        }
        System.out.println("counted " + counted);
        System.exit(0);
    }
}
