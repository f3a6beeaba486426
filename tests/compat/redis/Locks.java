import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.Lock;
import java.util.function.BooleanSupplier;
import org.redisson.Redisson;
import org.redisson.api.RFencedLock;
import org.redisson.api.RSemaphore;
import org.redisson.api.RedissonClient;
import org.redisson.api.redisnode.RedisNodes;
import org.redisson.config.Config;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;
import org.springframework.integration.redis.util.RedisLockRegistry.RedisLockType;

/** Redisson's locks and Spring's RedisLockRegistry. See programs.py. */
public final class Locks {
  private static final int TTL_MS = 600_000;
  // Redisson waits so long for the reply of a member that was killed.
  private static final int TIMEOUT_MS = 10_000;

  /** One lock, as two clients see it. */
  private record Pair(Lock owner, Lock rival) {}

  public static void main(String[] arguments) {
    try {
      run(arguments[0], arguments[1]);
    } catch (Throwable error) {
      error.printStackTrace();
      System.err.println(error);
      System.exit(1);
    }
    // The libraries' threads would keep the program alive.
    System.exit(0);
  }

  private static void run(String proxy, String members) throws Exception {
    RedissonClient one = bySentinels(members);
    RedissonClient two = proxied(proxy);
    RFencedLock fenced = one.getFencedLock("fenced");
    List<Pair> pairs = new ArrayList<>();
    pairs.add(new Pair(one.getLock("plain"), two.getLock("plain")));
    pairs.add(new Pair(fenced, two.getFencedLock("fenced")));
    pairs.add(
        new Pair(two.getReadWriteLock("rw").readLock(), one.getReadWriteLock("rw").writeLock()));
    for (RedisLockType type : RedisLockType.values()) {
      pairs.add(new Pair(spring(proxy, type), spring(proxy, type)));
    }
    RSemaphore permits = one.getSemaphore("permits");
    RSemaphore rivalPermits = two.getSemaphore("permits");
    check(permits.trySetPermits(2) && permits.tryAcquire(2), "the permits are free");
    pairs.forEach(pair -> check(pair.owner.tryLock(), "the lock is free"));
    Lock secondReader = one.getReadWriteLock("rw").readLock();
    check(secondReader.tryLock(), "readers share a lock");
    secondReader.unlock();
    long token = fenced.getToken();

    System.out.println("ready");
    do {
      pairs.forEach(pair -> isRefused(pair.rival::tryLock));
      isRefused(rivalPermits::tryAcquire);
      Thread.sleep(100);
    } while (!Files.exists(Path.of("killed")));
    awaitNewMaster(one);

    for (Pair pair : pairs) {
      check(!pair.rival.tryLock() && pair.owner.tryLock(), "only the owner enters again");
      pair.owner.unlock();
      pair.owner.unlock();
      AtomicInteger inside = new AtomicInteger();
      CompletableFuture<Void> other = CompletableFuture.runAsync(() -> contend(pair.rival, inside));
      contend(pair.owner, inside);
      other.join();
    }
    check(fenced.lockAndGetToken() > token, "tokens grow");
    permits.release();
    check(rivalPermits.tryAcquire() && !permits.tryAcquire(), "one permit changes hands");
  }

  /** Redisson closes its connections to the former master, even with commands in flight. */
  private static void awaitNewMaster(RedissonClient client) throws InterruptedException {
    var nodes = client.getRedisNodes(RedisNodes.SENTINEL_MASTER_SLAVE);
    var sentinel = nodes.getSentinels().iterator().next();
    while (nodes.getMaster().getAddr().getPort() != sentinel.getMasterAddr("mymaster").getPort()) {
      Thread.sleep(100);
    }
  }

  private static void contend(Lock lock, AtomicInteger inside) {
    for (int round = 0; round < 3; round++) {
      lock.lock();
      check(inside.incrementAndGet() == 1, "a lock has one owner");
      java.util.concurrent.locks.LockSupport.parkNanos(5_000_000);
      inside.decrementAndGet();
      lock.unlock();
    }
  }

  private static void isRefused(BooleanSupplier attempt) {
    try {
      check(!attempt.getAsBoolean(), "a rival is refused");
    } catch (RuntimeException expected) {
      // The rival's member was killed.
    }
  }

  private static void check(boolean holds, String claim) {
    if (!holds) {
      throw new AssertionError("not true: " + claim);
    }
  }

  private static Config config() {
    return new Config().setLockWatchdogTimeout(TTL_MS).setNettyThreads(2).setThreads(2);
  }

  private static RedissonClient bySentinels(String members) {
    Config config = config();
    config
        .useSentinelServers()
        .setMasterName("mymaster")
        .addSentinelAddress(("redis://" + members.replace(",", ",redis://")).split(","))
        .setMasterConnectionMinimumIdleSize(2)
        .setSlaveConnectionMinimumIdleSize(2)
        .setTimeout(TIMEOUT_MS);
    return Redisson.create(config);
  }

  private static RedissonClient proxied(String proxy) {
    Config config = config();
    config
        .useSingleServer()
        .setAddress("redis://" + proxy)
        .setConnectionMinimumIdleSize(3)
        .setTimeout(TIMEOUT_MS);
    return Redisson.create(config);
  }

  private static Lock spring(String proxy, RedisLockType type) {
    String[] parts = proxy.split(":");
    var connections = new LettuceConnectionFactory(parts[0], Integer.parseInt(parts[1]));
    connections.afterPropertiesSet();
    var registry = new RedisLockRegistry(connections, "spring", TTL_MS);
    registry.setRedisLockType(type);
    return registry.obtain(type.name());
  }
}
