package ringfence;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.io.PrintStream;
import java.nio.channels.Selector;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import ringfence.testing.RingfenceExtension;
import ringfence.testing.TestServer;

/** Covers what ends a campaign, and what only ends a term. */
@ExtendWith(RingfenceExtension.class)
@Timeout(300)
class CampaignTest {
  private static final Duration LONG = Duration.ofHours(1);

  private final PrintStream log = System.err;

  @AfterEach
  void restoreLog() {
    System.setErr(log);
  }

  /** Runs the action in each thread that logs these words. */
  private void onLog(String words, Runnable action) {
    System.setErr(
        new PrintStream(log, true) {
          @Override
          public void println(String line) {
            if (line.contains(words)) {
              action.run();
            }
            super.println(line);
          }
        });
  }

  /** Does to a lease what a long pause does, before any timer has noticed. */
  private static void expire(Lock lock) {
    lock.session.renewed = new Session.Moment(0, 0);
  }

  private static Election boss(Ringfence client) {
    return client.election("boss").withTtl(LONG);
  }

  @Test
  void termsThatAreLostAtOnceFollowEachOtherWithPauses(Ringfence client) throws Exception {
    var begun = new ArrayList<Long>();
    Work<RuntimeException> work =
        term -> {
          begun.add(System.nanoTime());
          if (begun.size() < 3) {
            expire(term);
          }
        };
    boss(client).lead("me", work);
    assertTrue(begun.get(2) - begun.get(0) >= 1_000_000_000);
  }

  @Test
  void latchPausesBetweenTerms(Ringfence client) throws Exception {
    try (var latch = boss(client).latch("me")) {
      latch.start();
      latch.await();
      final long begun = System.nanoTime();
      for (int term = 0; term < 3; term++) {
        latch.await().close();
      }
      latch.await();
      assertTrue(System.nanoTime() - begun >= 1_000_000_000);
    }
  }

  @Test
  void workThatReturnsAtOnceGetsWarning(Ringfence client) throws Exception {
    var warnings = new AtomicInteger();
    onLog("returned at once", warnings::incrementAndGet);
    boss(client).lead("me", term -> {});
    assertEquals(1, warnings.get());
  }

  /** Returns what reaches the handler for uncaught exceptions, until the campaign's thread ends. */
  private static List<Throwable> uncaught(Ringfence client, Work<?> work) throws Exception {
    var reported = new CopyOnWriteArrayList<Throwable>();
    var runner = new CompletableFuture<Thread>();
    Work<Exception> observed =
        term -> {
          Thread.currentThread().setUncaughtExceptionHandler((own, error) -> reported.add(error));
          runner.complete(Thread.currentThread());
          work.run(term);
        };
    boss(client).campaign("me").start(observed);
    runner.get().join();
    return reported;
  }

  @Test
  void startedCampaignReportsItsErrorButNoStop(Ringfence client) throws Exception {
    var failure = new IOException("a test");
    Work<IOException> failing =
        term -> {
          throw failure;
        };
    assertEquals(List.of(failure), uncaught(client, failing));
    List<Consumer<Thread>> stops = List.of(Thread::interrupt, own -> client.close());
    for (Consumer<Thread> stop : stops) {
      Work<RuntimeException> stopped =
          term -> {
            Thread own = Thread.currentThread();
            new Thread(() -> stop.accept(own)).start();
            term.sleep();
          };
      assertEquals(List.of(), uncaught(client, stopped));
    }
  }

  @Test
  void closedClientKeepsTheErrorOfTheLastSave(Ringfence client) {
    var failure = new IOException("a test");
    Work<IOException> work =
        term -> {
          new Thread(client::close).start();
          assertThrows(InterruptedException.class, () -> Thread.sleep(LONG.toMillis()));
          throw failure;
        };
    var closed = assertThrows(RingfenceException.class, () -> boss(client).lead("me", work));
    assertEquals(RingfenceException.Kind.CLOSED, closed.kind());
    assertSame(failure, closed.getCause());
  }

  @Test
  void hungWaiterLosesTheLockThatItWasGranted(TestServer server, Ringfence client)
      throws Exception {
    var isFree = new CompletableFuture<Boolean>();
    LockRequest job = client.lock("job").withTtl(LONG);
    LockRequest limited = job.withTtl(Duration.ofSeconds(3)).withMaxHold(Duration.ofMillis(1));
    LockRequest rival = server.client().lock("job").withTtl(LONG);
    job.run(
        outer -> {
          // The waiter is in the queue when it writes this warning.
          onLog(
              "its own lock",
              () -> {
                outer.close();
                isFree.complete(getsLock(rival));
              });
          limited.acquire().release();
        });
    assertTrue(isFree.get());
  }

  private static boolean getsLock(LockRequest request) {
    try {
      Optional<Lock> lock = request.tryAcquire(Duration.ofMinutes(1));
      lock.ifPresent(Lock::close);
      return lock.isPresent();
    } catch (InterruptedException interrupt) {
      return false;
    }
  }

  @Test
  void pausesGrowToTheirLimitAndStartAgain() {
    var pauses = new Pauses();
    assertEquals(
        List.of(500L, 1000L, 2000L, 4000L, 5000L, 5000L),
        Stream.generate(() -> pauses.after(Duration.ZERO, true).toMillis()).limit(6).toList());
    assertEquals(500, pauses.after(LONG, true).toMillis());
    assertEquals(100, pauses.after(LONG, false).toMillis());
  }

  @Test
  void wrappedInterruptEndsCampaignThatKeepsGoing(Ringfence client) {
    var terms = new AtomicInteger();
    Work<IOException> work =
        term -> {
          assertEquals(1, terms.incrementAndGet());
          throw new IOException(new InterruptedException());
        };
    assertThrows(IOException.class, () -> boss(client).keepGoing().lead("me", work));
  }

  /** The JVM then no longer tells the library who interrupts this thread. */
  private static void useNio() throws IOException {
    try (var selector = Selector.open()) {
      selector.select(1);
    }
  }

  private static ExecutionException failureOfInterruptedWorker() {
    var batch =
        new FutureTask<>(
            () -> {
              Thread.sleep(LONG.toMillis());
              return null;
            });
    Thread worker = Calls.daemon("test", batch);
    worker.start();
    worker.interrupt();
    return assertThrows(ExecutionException.class, batch::get);
  }

  @Test
  void workThatReturnsEndsOnlyTheTermOfCampaignThatKeepsGoing(Ringfence client) throws Exception {
    var terms = new AtomicInteger();
    Campaign campaign = boss(client).keepGoingIf(error -> false).campaign("me");
    campaign.run(
        term -> {
          if (terms.incrementAndGet() == 2) {
            campaign.close();
          }
        });
    assertEquals(2, terms.get());
    assertEquals(Optional.empty(), campaign.lastError());
  }

  @Test
  void interruptEndsCampaignWhoseWorkReturns(Ringfence client) {
    Work<RuntimeException> work = term -> Thread.currentThread().interrupt();
    assertThrows(InterruptedException.class, () -> boss(client).keepGoing().lead("me", work));
  }

  @Test
  void interruptedWorkerEndsOnlyTheTerm(Ringfence client) throws Exception {
    Campaign campaign = boss(client).keepGoing().campaign("me");
    var terms = new AtomicInteger();
    Work<Exception> work =
        term -> {
          int number = terms.incrementAndGet();
          if (number == 1) {
            throw new IOException(failureOfInterruptedWorker().getCause());
          } else if (number == 2) {
            throw (InterruptedException) failureOfInterruptedWorker().getCause();
          }
          campaign.close();
        };
    campaign.run(work);
    assertEquals(3, terms.get());
  }

  @Test
  void restoredInterruptOfNestedLockEndsOnlyTheTerm(Ringfence client) throws Exception {
    Campaign campaign = boss(client).keepGoing().campaign("me");
    var terms = new AtomicInteger();
    Work<IOException> job =
        lock -> {
          useNio();
          Calls.daemon("test", lock::revoke).start();
          try {
            Thread.sleep(LONG.toMillis());
          } catch (InterruptedException interrupt) {
            Thread.currentThread().interrupt();
            throw interrupt;
          }
        };
    Work<IOException> work =
        term -> {
          if (terms.incrementAndGet() == 1) {
            client.lock("job").withTtl(LONG).run(job);
          }
          campaign.close();
        };
    campaign.run(work);
    assertEquals(2, terms.get());
  }

  @Test
  void ownInterruptAfterNioEndsCampaignThatKeepsGoing(Ringfence client) {
    var ends = new AtomicInteger();
    onLog("the campaign for boss has ended: java.lang.InterruptedException", ends::incrementAndGet);
    Work<IOException> work =
        term -> {
          useNio();
          Calls.daemon("test", Thread.currentThread()::interrupt).start();
          Thread.sleep(LONG.toMillis());
        };
    assertThrows(InterruptedException.class, () -> boss(client).keepGoing().lead("me", work));
    assertEquals(1, ends.get());
  }

  @Test
  void errorThatEndsCampaignIsItsLastError(Ringfence client) {
    var failure = new StackOverflowError("a test");
    Campaign campaign = boss(client).campaign("me");
    Work<RuntimeException> work =
        term -> {
          throw failure;
        };
    assertSame(failure, assertThrows(StackOverflowError.class, () -> campaign.run(work)));
    assertSame(failure, campaign.lastError().orElseThrow().getCause());
  }

  @Test
  void campaignShowsItsLastErrorAndClosesAfterTheLastSave(Ringfence client) throws Exception {
    var failure = new IOException("a test");
    Campaign campaign = boss(client).keepGoing().campaign("me");
    assertEquals(Campaign.State.WAITING, campaign.state());
    campaign.run(
        term -> {
          assertEquals(Campaign.State.LEADING, campaign.state());
          assertSame(failure, campaign.lastError().orElseThrow(() -> failure));
          campaign.close();
          assertEquals(Campaign.State.STOPPING, campaign.state());
          term.kv().put("cursor", "saved");
          term.check();
        });
    assertEquals(Campaign.State.ENDED, campaign.state());
    assertTrue(client.kv().get("cursor").isPresent());
  }

  @Test
  void closeEndsTheLeadersSleep(Ringfence client) throws Exception {
    var isLeading = new CompletableFuture<Void>();
    Work<RuntimeException> work =
        term -> {
          try {
            isLeading.complete(null);
            term.sleep(LONG);
          } finally {
            term.kv().put("cursor", "saved");
          }
        };
    Campaign campaign = boss(client).keepGoing().campaign("me").start(work);
    isLeading.get();
    campaign.close();
    assertEquals(Optional.empty(), campaign.lastError());
    assertTrue(client.kv().get("cursor").isPresent());
  }

  @Test
  void holdersFailsIfSomeDontFitInTheAnswer(Ringfence client) throws Exception {
    var request = client.lock("shared").withTtl(LONG).shared().withValue("x".repeat(64 << 10));
    var held = new ArrayList<Lock>();
    for (int number = 0; number < 70; number++) {
      held.add(request.acquire());
    }
    var error = assertThrows(RingfenceException.class, () -> client.holders("shared"));
    assertEquals("LIMIT_EXCEEDED", error.reason());
    held.forEach(Lock::close);
  }

  @Test
  void interruptedProclamationsKeepTheirOrder(Ringfence client) throws Exception {
    try (Lock term = client.lock("boss").withTtl(LONG).acquire()) {
      for (int number = 0; number < 20; number++) {
        Thread.currentThread().interrupt();
        try {
          term.proclaim("early");
          Thread.interrupted();
        } catch (InterruptedException expected) {
          assertFalse(Thread.interrupted());
        }
      }
      term.proclaim("last");
      assertEquals("last", client.holders("boss").get(0).value());
      assertThrows(RuntimeException.class, () -> term.proclaim("x".repeat(100_000)));
      term.check();
    }
  }

  @Test
  void lossAfterCloseInterruptsTheWorkAndIsThrown(Ringfence client) {
    Campaign campaign = boss(client).keepGoing().campaign("me");
    Work<RuntimeException> work =
        term -> {
          campaign.close();
          Calls.daemon("test", term::revoke).start();
          Thread.sleep(LONG.toMillis());
        };
    var loss = assertThrows(LockLostException.class, () -> campaign.run(work));
    assertTrue(loss.getMessage().contains("by force"), loss.getMessage());
    assertFalse(Thread.interrupted());
  }

  @Test
  void workThatOutlivesItsTermIsHung(Ringfence client) {
    Campaign campaign = boss(client).withTtl(Duration.ofSeconds(2)).campaign("me");
    Work<RuntimeException> work =
        term -> {
          expire(term);
          while (campaign.state() == Campaign.State.STOPPING) {
            Limit.of(Duration.ofMillis(10)).awaitUninterruptibly(new CompletableFuture<>());
          }
          assertEquals(Campaign.State.HUNG, campaign.state());
          assertTrue(campaign.lastError().orElseThrow() instanceof LockLostException);
          campaign.close();
        };
    assertThrows(LockLostException.class, () -> campaign.run(work));
  }
}
