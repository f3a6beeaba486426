package ringfence;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import ringfence.testing.RingfenceExtension;
import ringfence.testing.TestServer;

/** The conformance suite covers faults. These tests cover the rest of the API. */
@ExtendWith(RingfenceExtension.class)
@Timeout(300)
class ClientTest {
  private static final Duration LONG = Duration.ofHours(1);

  private static void fails(Class<? extends Exception> type, String words, Executable call) {
    String message = assertThrows(type, call).getMessage();
    assertTrue(message.contains(words), message);
  }

  private static <T> List<T> inParallel(int count, Function<Integer, Callable<T>> job)
      throws Exception {
    var pool = Executors.newFixedThreadPool(100);
    var futures = new ArrayList<Future<T>>();
    for (int i = 0; i < count; i++) {
      futures.add(pool.submit(job.apply(i)));
    }
    pool.shutdown();
    var results = new ArrayList<T>();
    for (Future<T> future : futures) {
      results.add(future.get());
    }
    return results;
  }

  @Test
  void modesAndLimitedWaits(Ringfence client) throws Exception {
    LockRequest exclusive = client.lock("shared").withTtl(LONG);
    LockRequest pool = client.lock("pool").withTtl(LONG).withPermits(2);
    var held = new ArrayList<Lock>();
    for (LockRequest request : List.of(exclusive.shared(), exclusive.shared(), pool, pool)) {
      held.add(request.tryAcquire().orElseThrow());
    }
    assertEquals(Optional.empty(), pool.tryAcquire());
    assertEquals(Optional.empty(), exclusive.tryAcquire(Duration.ofMillis(1)));
    fails(RingfenceException.class, "PERMITS_MISMATCH", pool.withPermits(3)::acquire);
    held.forEach(Lock::close);
    exclusive.tryAcquire(LONG).orElseThrow().close();
  }

  @Test
  void lossInterruptsTheWorkAndFailureReleases(TestServer server, Ringfence client)
      throws Exception {
    LockRequest job = client.lock("job").withTtl(LONG);
    Work<RuntimeException> robbed =
        lock -> {
          new Thread(
                  new FutureTask<>(
                      () -> {
                        server.lose("job");
                        return null;
                      }))
              .start();
          Thread.sleep(LONG.toMillis());
        };
    fails(LockLostException.class, "by force", () -> job.run(robbed));
    assertFalse(Thread.interrupted());
    assertThrows(IOException.class, () -> job.run(lock -> Files.readString(Path.of(""))));
    Lock lock = job.tryAcquire().orElseThrow();
    Thread.currentThread().interrupt();
    lock.close();
    assertTrue(Thread.interrupted());
    fails(LockLostException.class, "released", () -> lock.kv().put("key", ""));
    job.tryAcquire().orElseThrow().close();
  }

  @Test
  void keysAndLargeLists(Ringfence client) throws Exception {
    Kv kv = client.kv();
    assertTrue(kv.compareAndSet("ä", 0, "one"));
    assertFalse(kv.compareAndSet("ä", 0, "again"));
    assertTrue(kv.compareAndSet("ä", kv.get("ä").orElseThrow().modRevision(), "two"));
    assertEquals("two", kv.get("ä").orElseThrow().text());
    inParallel(200, i -> () -> kv.put("big/%04092d".formatted(i), new byte[20_000]));
    assertEquals(200, kv.list("big/").size());
    try (var changes = client.watch("").withSnapshot().open()) {
      assertEquals(kv.list(""), changes.take().puts());
      assertEquals(Optional.empty(), changes.poll(Duration.ZERO));
      assertTrue(kv.delete("ä"));
      assertEquals("ä", changes.take().deletes().get(0).key());
    }
    assertFalse(kv.delete("ä"));
  }

  @Test
  void watchNoticesRevisionOfAnotherCluster(TestServer server, Ringfence client) throws Exception {
    Watch watch = client.watch("key");
    fails(RingfenceException.class, "only at revision", watch.afterRevision(Long.MAX_VALUE)::open);
    try (var changes = watch.afterRevision(1L << 60).withSnapshot().open()) {
      assertTrue(changes.take().snapshot());
    }
    var settings = Ringfence.builder().environment(Map.of()).endpoints(server.endpoint());
    try (var writer = settings.timeout(LONG).connect();
        var changes = watch.afterRevision(writer.kv().put("key", "")).open()) {
      assertEquals(writer.kv().put("key", ""), changes.take().revision());
    }
  }

  @Test
  void latchLeadsAgainAndTellsItsListeners(TestServer server, Ringfence client) throws Exception {
    var news = new LinkedBlockingQueue<Boolean>();
    Election election = client.election("boss").withTtl(LONG);
    try (var leaders = election.observe();
        var second = election.latch("second")) {
      assertEquals(Optional.empty(), leaders.take());
      try (var first = election.latch("first")) {
        first.addListener(
            new LeaderLatchListener() {
              @Override
              public void isLeader() {
                news.add(true);
              }

              @Override
              public void notLeader() {
                news.add(first.hasLeadership());
              }
            });
        first.start();
        long token = first.await().token();
        assertEquals(token, leaders.take().orElseThrow().token());
        server.restart();
        server.lose("boss");
        assertEquals(List.of(true, false, true), List.of(news.take(), news.take(), news.take()));
        assertTrue(first.await().token() > token);
        second.start();
        assertFalse(second.await(200, TimeUnit.MILLISECONDS));
        assertEquals("first", second.getLeader().getId());
      }
      assertEquals(false, news.poll());
      second.await();
      assertEquals(List.of(leaders.take().orElseThrow()), second.getParticipants());
    }
  }

  @Test
  void manyLocksShareFewThreads(TestServer server, Ringfence client) throws Exception {
    List<Lock> locks = inParallel(1100, i -> client.lock("lock-" + i).withTtl(LONG)::acquire);
    for (Lock lock : List.of(locks.remove(1099), locks.remove(0))) {
      var loss = new CompletableFuture<LockLostException>();
      lock.onLost(loss::complete);
      server.lose(lock.name());
      fails(LockLostException.class, loss.get().getMessage(), lock::close);
    }
    assertTrue(Thread.activeCount() < 200);
    inParallel(locks.size(), i -> Executors.callable(locks.get(i)::close));
  }

  @Test
  void errorsNameTheirCause(TestServer server, Ringfence client, @TempDir Path directory)
      throws Exception {
    var invalid = IllegalArgumentException.class;
    fails(invalid, "name", client.lock("")::acquire);
    fails(invalid, "TTL", () -> client.lock("a").withTtl(Duration.ZERO));
    fails(invalid, "TTL", () -> client.lock("a").withTtl(Duration.ofSeconds(Long.MAX_VALUE)));
    fails(invalid, "either", () -> client.lock("a").withPermits(2).shared());
    fails(invalid, "surrogate", () -> client.lock("🔒".substring(1)));
    fails(invalid, "negative", () -> client.kv().compareAndSet("a", -1, ""));
    fails(invalid, "bytes", () -> client.kv().put("a", new byte[5 << 20]));
    fails(invalid, "key", client.watch("").exactKey()::open);
    try (var latch = client.leaderLatch("", "me")) {
      fails(IllegalStateException.class, "start()", latch::await);
      latch.start();
      fails(invalid, "name", latch::await);
    }
    client.close();
    fails(RingfenceException.class, "closed", client.lock("a")::acquire);

    var variables = Map.of("RINGFENCE_ENDPOINTS", "\"HTTP://" + server.endpoint() + "/ ;\"\r");
    Supplier<Settings> settings = () -> Ringfence.builder().environment(variables);
    settings.get().timeout(LONG).connect().close();
    server.kill();
    fails(
        RingfenceException.class,
        server.endpoint(),
        settings.get().timeout(Duration.ofSeconds(1))::connect);
    Path prose = Files.writeString(directory.resolve("prose"), "two words");
    fails(invalid, "no PEM", settings.get().caCert(prose)::build);
    fails(invalid, "not its contents", settings.get().caCert(Path.of("-----BEGIN"))::build);
    fails(invalid, "one token", settings.get().credentials(prose)::build);
    fails(invalid, "missing", settings.get().credentials(directory.resolve("missing"))::build);
    fails(invalid, "host:port", settings.get().endpoints("localhost")::build);
    fails(
        invalid,
        "RINGFENCE_CACERT",
        settings.get().endpoints("https://" + server.endpoint())::build);
  }
}
