package ringfence;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.UnknownHostException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.FutureTask;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import ringfence.testing.RingfenceExtension;
import ringfence.testing.TestServer;

/** Covers what a long-running service meets: nested locks, stops, names and balancers. */
@ExtendWith(RingfenceExtension.class)
@Timeout(300)
class ServiceTest {
  private static final Duration LONG = Duration.ofHours(1);
  private static final Duration SHORT = Duration.ofSeconds(3);

  private static <T> FutureTask<T> inThread(Callable<T> job) {
    var task = new FutureTask<>(job);
    Calls.daemon("test", task).start();
    return task;
  }

  /** Does to a lease what a long pause does, before any timer has noticed. */
  private static void expire(Lock lock) {
    lock.session.renewed = new Session.Moment(0, 0);
  }

  private static LeaderLatchListener listener(Runnable isLeader, Callable<?> notLeader) {
    return new LeaderLatchListener() {
      @Override
      public void isLeader() {
        isLeader.run();
      }

      @Override
      public void notLeader() {
        new FutureTask<>(notLeader).run();
      }
    };
  }

  @Test
  void innerLockLeavesTheOuterLossItsInterrupt(Ringfence client) {
    Work<RuntimeException> leader =
        term -> {
          Work<RuntimeException> job =
              lock -> {
                expire(lock);
                lock.isHeld();
                expire(term);
                term.isHeld();
                Thread.sleep(LONG.toMillis());
              };
          assertThrows(LockLostException.class, () -> client.lock("job").withTtl(LONG).run(job));
          assertTrue(Thread.currentThread().isInterrupted());
        };
    assertThrows(LockLostException.class, () -> client.lock("term").withTtl(LONG).run(leader));
    assertFalse(Thread.interrupted());
  }

  @Test
  void innerJobDoesNotBeginAfterTheOuterLeaseHasEnded(Ringfence client) {
    var hasBegun = new AtomicBoolean();
    Work<RuntimeException> leader =
        term -> {
          expire(term);
          client.lock("job").withTtl(LONG).run(lock -> hasBegun.set(true));
        };
    assertThrows(LockLostException.class, () -> client.lock("term").withTtl(LONG).run(leader));
    assertFalse(hasBegun.get() || Thread.interrupted());
  }

  @Test
  void stopDuringTheCleanupAfterLossEndsTheCampaign(Ringfence client) {
    Thread service = Thread.currentThread();
    var terms = new AtomicInteger();
    Work<Exception> work =
        term -> {
          int number = terms.incrementAndGet();
          assertTrue(number <= 2);
          expire(term);
          inThread(term::isHeld);
          assertThrows(InterruptedException.class, () -> Thread.sleep(LONG.toMillis()));
          if (number == 1) {
            service.interrupt(); // The usual way to pass an interrupt on is no stop.
            throw new InterruptedException();
          }
          new Thread(service::interrupt).start();
          Thread.sleep(LONG.toMillis());
        };
    Election election = client.election("boss").withTtl(LONG);
    assertThrows(InterruptedException.class, () -> election.lead("me", work));
    assertEquals(2, terms.get());
  }

  @Test
  void lossFromOutsideEndsTheCampaignInItsSecondTerm(Ringfence client) throws Exception {
    Lock outside = client.lock("outside").withTtl(LONG).acquire();
    expire(outside);
    var terms = new AtomicInteger();
    Work<ExecutionException> work =
        term -> {
          terms.incrementAndGet();
          inThread(() -> outside.kv().put("key", "")).get();
        };
    Election election = client.election("boss").withTtl(LONG);
    assertThrows(ExecutionException.class, () -> election.lead("me", work));
    assertEquals(2, terms.get());
  }

  @Test
  void stopWinsOverAnOutageInTheCleanup(Ringfence client) {
    var terms = new AtomicInteger();
    Work<RuntimeException> work =
        term -> {
          assertEquals(1, terms.incrementAndGet());
          new Thread(Thread.currentThread()::interrupt).start();
          assertThrows(InterruptedException.class, () -> Thread.sleep(LONG.toMillis()));
          throw new RingfenceException(RingfenceException.Kind.UNAVAILABLE, "a test");
        };
    Election election = client.election("boss").withTtl(LONG);
    assertThrows(RingfenceException.class, () -> election.lead("me", work));
  }

  @Test
  void lastWritesSucceedAtCleanStops(TestServer server, Ringfence client) throws Exception {
    try (var latch = client.election("boss").withTtl(LONG).latch("me")) {
      var term = new CompletableFuture<Lock>();
      latch.addListener(listener(() -> {}, () -> term.get().kv().put("last/latch", "")));
      latch.start();
      term.complete(latch.await());
    }
    Work<RuntimeException> work =
        lock -> {
          new Thread(client::close).start();
          assertThrows(InterruptedException.class, () -> Thread.sleep(LONG.toMillis()));
          lock.kv().put("last/work", "");
        };
    assertThrows(LockLostException.class, () -> client.lock("boss").withTtl(LONG).run(work));
    assertEquals(2, server.client().kv().list("last/").size());
  }

  @Test
  void closedLatchLeavesWhateverItsExecutorDoes(Ringfence client) throws Exception {
    Executor rejects =
        call -> {
          throw new RejectedExecutionException();
        };
    Executor hasNoThread =
        call -> {
          throw new OutOfMemoryError("a test");
        };
    var room = new CompletableFuture<Void>();
    for (Executor drops : List.of(rejects, hasNoThread, call -> room.join(), call -> {})) {
      var isFirst = new AtomicBoolean(true);
      var stopped = new CompletableFuture<Void>();
      try (var latch = client.election("boss").withTtl(SHORT).latch("me")) {
        latch.addListener(
            listener(() -> {}, () -> stopped.complete(null)),
            call -> (isFirst.getAndSet(false) ? (Executor) Runnable::run : drops).execute(call));
        latch.start();
        latch.await();
      }
      stopped.get();
      client.lock("boss").withTtl(LONG).acquire().close();
    }
    room.complete(null);
  }

  @Test
  void latchOutlivesInterruptsAndRefusals(Ringfence client) throws Exception {
    try (var latch = client.election("boss").withTtl(LONG).latch("me");
        var refused = client.leaderLatch("", "me")) {
      latch.addListener(listener(() -> Thread.currentThread().interrupt(), () -> null));
      latch.start();
      latch.await().close();
      latch.await();
      refused.start();
      assertEquals(
          assertThrows(IllegalArgumentException.class, refused::await).getMessage(),
          refused.getRefusal().orElseThrow().getMessage());
      assertEquals(LeaderLatch.State.STARTED, refused.getState());
    }
  }

  @Test
  void tasksAndListenersGoOnAfterAnError(Ringfence client) throws Exception {
    var ending = new Ending();
    var tries = new AtomicInteger();
    var heard = new CompletableFuture<Void>();
    ending.add(
        () -> {
          if (tries.incrementAndGet() == 1) {
            throw new OutOfMemoryError("a test");
          }
          heard.complete(null);
        });
    client.calls.spawn(() -> ending.end("a test"));
    heard.get();
  }

  @Test
  void openFeedKeepsThePingsGoingBetweenPolls(Ringfence client) throws Exception {
    try (var changes = client.watch("key").open()) {
      assertEquals(Optional.empty(), changes.poll(Duration.ZERO));
      assertEquals(1, client.calls.router.openCalls.get());
    }
    assertEquals(0, client.calls.router.openCalls.get());
  }

  @Test
  void longestHoldFreesTheLockOfHungWork(Ringfence client) throws Exception {
    LockRequest job = client.lock("job").withTtl(LONG);
    assertThrows(IllegalArgumentException.class, () -> job.withMaxHold(Duration.ZERO));
    LockRequest limited = job.withMaxHold(Duration.ofMillis(100));
    var loss =
        assertThrows(
            LockLostException.class, () -> limited.run(lock -> Thread.sleep(LONG.toMillis())));
    assertTrue(loss.getMessage().contains("longest hold"));
    Lock hung = limited.withTtl(SHORT).acquire();
    job.acquire().close();
    assertThrows(LockLostException.class, hung::close);
  }

  @Test
  void historyShowsTheLongestHoldAsLost(TestServer server, Ringfence client) throws Exception {
    LockRequest job = client.lock("job").withTtl(LONG);
    assertThrows(
        LockLostException.class,
        () -> job.withMaxHold(Duration.ofMillis(100)).run(lock -> Thread.sleep(LONG.toMillis())));
    job.withMaxHold(LONG).acquire().close();
    String cli = System.getenv().getOrDefault("RINGFENCE_CLI", "ringfence");
    var history = new ProcessBuilder(cli, "--json", "--timeout=60s", "lock", "history");
    history.environment().put("RINGFENCE_ENDPOINTS", server.endpoint());
    var lost = new String(history.start().getInputStream().readAllBytes(), StandardCharsets.UTF_8);
    assertEquals(1, lost.split("\"max-hold\"").length - 1, lost);
  }

  @Test
  void registeredKeyLivesAsLongAsItsClient(TestServer server, Ringfence client) throws Exception {
    Ringfence other = server.client();
    assertThrows(IllegalArgumentException.class, () -> client.register("", ""));
    client.register("web/1", "", LONG).close();
    assertEquals(List.of(), other.kv().list("web/"));
    client.register("web/2", "here", SHORT);
    try (var changes = other.watch("web/").open()) {
      server.kill();
      Thread.sleep(SHORT.toMillis());
      server.restart();
      while (changes.take().puts().isEmpty()) {
        // On a slow machine, the old session expires first.
      }
    }
    client.close();
    assertEquals(List.of(), other.kv().list("web/"));
  }

  private static Ringfence clientOf(String endpoint) {
    return Ringfence.builder().environment(Map.of()).endpoints(endpoint).timeout(LONG).build();
  }

  @Test
  void triesEachAddressAndNoticesNewOnes(TestServer server) throws Exception {
    int port = Integer.parseInt(server.endpoint().split(":")[1]);
    try (var silent = new ServerSocket(port, 50, InetAddress.getByName("127.0.0.2"))) {
      var lookups = new AtomicInteger();
      InetAddress[] both = {silent.getInetAddress(), InetAddress.getByName("127.0.0.1")};
      Host.resolver =
          name ->
              switch (lookups.incrementAndGet()) {
                case 1 -> new InetAddress[] {both[0]};
                case 2 -> both;
                default -> throw new UnknownHostException(name);
              };
      try (var client = clientOf("all.test:" + port)) {
        client.kv().put("key", "");
        server.restart();
        assertTrue(client.kv().get("key").isPresent());
      }
    } finally {
      Host.resolver = InetAddress::getAllByName;
    }
  }

  @Test
  void dialsAgainWhileTheConnectionIsSilent(TestServer server) throws Exception {
    var loopback = InetAddress.getByName("127.0.0.1");
    try (var balancer = new ServerSocket(0, 50, loopback);
        var client = clientOf("127.0.0.1:" + balancer.getLocalPort());
        Socket silent = balancer.accept()) {
      inThread(
          () -> {
            while (true) {
              Socket near = balancer.accept();
              var far = new Socket(loopback, Integer.parseInt(server.endpoint().split(":")[1]));
              inThread(() -> copy(near, far));
              inThread(() -> copy(far, near));
            }
          });
      client.kv().put("key", "");
      // The client closes the connection that it no longer needs.
      silent.getInputStream().readAllBytes();
    }
  }

  private static long copy(Socket from, Socket to) throws IOException {
    try (to) {
      return from.getInputStream().transferTo(to.getOutputStream());
    }
  }
}
