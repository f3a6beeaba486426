import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** Many threads hold Redisson's read locks, which only its watchdog renews. See failovers.py. */
public final class Readers {
  // The watchdog renews this many locks in one script.
  private static final int LOCKS = 100;
  private static final int TTL_MS = 30_000;
  // Redisson fails a call that waits too long for a connection of its pool.
  private static final Semaphore CALLS = new Semaphore(32);

  public static void main(String[] arguments) throws Exception {
    Thread.setDefaultUncaughtExceptionHandler(
        (thread, error) -> {
          error.printStackTrace();
          System.err.println(error);
          System.exit(1);
        });
    RedissonClient client = connect(arguments[0]);
    int count = Integer.parseInt(arguments[1]);
    CountDownLatch entered = new CountDownLatch(count);
    List<Thread> readers = new ArrayList<>();
    for (int reader = 0; reader < count; reader++) {
      RLock lock = client.getReadWriteLock("rw" + reader % LOCKS).readLock();
      readers.add(new Thread(() -> read(lock, entered)));
    }
    readers.forEach(Thread::start);
    entered.await();
    System.out.println("ready");
    while (!Files.exists(Path.of("killed"))) {
      Thread.sleep(100);
    }
    // Afterwards, only a lock that was renewed through the new leader still exists.
    Thread.sleep(TTL_MS + 2_000);
    expect("fields of modes and readers", fields(client), LOCKS + count);
    expect("writers beside readers", writers(client), 0);
    // Redisson has let the readers' own keys expire, so their own unlocks fail, on Redis too.
    for (int lock = 0; lock < LOCKS; lock++) {
      client.getReadWriteLock("rw" + lock).readLock().forceUnlock();
    }
    expect("writers after the readers", writers(client), LOCKS);
    // The library's threads would keep the program alive.
    System.exit(0);
  }

  private static void read(RLock lock, CountDownLatch entered) {
    try {
      call(lock::lock);
      entered.countDown();
      Thread.sleep(Long.MAX_VALUE);
    } catch (InterruptedException error) {
      throw new AssertionError(error);
    }
  }

  private static void call(Runnable call) throws InterruptedException {
    CALLS.acquire();
    call.run();
    CALLS.release();
  }

  // The readers' own keys prove nothing: Redisson renews only one lock's, on Redis too.
  private static int fields(RedissonClient client) {
    int fields = 0;
    for (int lock = 0; lock < LOCKS; lock++) {
      fields += client.getMap("rw" + lock).size();
    }
    return fields;
  }

  private static int writers(RedissonClient client) {
    int granted = 0;
    for (int lock = 0; lock < LOCKS; lock++) {
      granted += client.getReadWriteLock("rw" + lock).writeLock().tryLock() ? 1 : 0;
    }
    return granted;
  }

  private static void expect(String what, long actual, long wanted) {
    if (actual != wanted) {
      throw new AssertionError(actual + " " + what + ", instead of " + wanted);
    }
  }

  private static RedissonClient connect(String members) {
    Config config = new Config().setLockWatchdogTimeout(TTL_MS).setNettyThreads(2).setThreads(2);
    config
        .useSentinelServers()
        .setMasterName("mymaster")
        .addSentinelAddress(("redis://" + members.replace(",", ",redis://")).split(","))
        .setMasterConnectionMinimumIdleSize(40)
        .setSlaveConnectionMinimumIdleSize(2)
        .setTimeout(20_000);
    return Redisson.create(config);
  }
}
