package ringfence;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import ringfence.testing.RingfenceExtension;
import ringfence.testing.TestServer;
import ringfence.v1.KvOuterClass.RangeRequest;

/** Covers the options and failures of a run. The conformance suite has the shared rules. */
@ExtendWith(RingfenceExtension.class)
@Timeout(300)
class OnceTest {
  private static final Duration LONG = Duration.ofHours(1);

  private static void swallowAnInterrupt(Lock lock) {
    new Thread(Thread.currentThread()::interrupt).start();
    assertThrows(InterruptedException.class, () -> Thread.sleep(LONG.toMillis()));
  }

  @Test
  void callerThatSkipsDoesNotWaitOutAnOutage(TestServer server) {
    var settings = Ringfence.builder().environment(Map.of()).endpoints(server.endpoint());
    server.kill();
    try (var client = settings.timeout(Duration.ofSeconds(1)).build()) {
      Once once = client.once("run").skipIfBusy();
      var outage = assertThrows(RingfenceException.class, () -> once.run(lock -> fail()));
      assertEquals(RingfenceException.Kind.UNAVAILABLE, outage.kind());
    }
  }

  @Test
  void failureOrHangLeavesNothing(TestServer server, Ringfence client) throws Exception {
    Once once = client.once("run").withTtl(LONG);
    assertThrows(IllegalArgumentException.class, () -> once.withKeep(Duration.ZERO));
    assertThrows(IllegalArgumentException.class, () -> client.once("").run(lock -> fail()));
    for (Duration limit : List.of(Duration.ofNanos(1), Duration.ofMillis(300))) {
      assertThrows(
          LockLostException.class,
          () -> once.withMaxHold(limit).run(lock -> Thread.sleep(LONG.toMillis())));
    }
    Work<IOException> failing =
        lock -> {
          throw new IOException();
        };
    assertThrows(IOException.class, () -> once.run(failing));
    client.close();
    assertEquals(List.of(), server.client().kv().list("run"));
  }

  @Test
  void swallowedInterruptCancelsOnlyItsOwnRun(Ringfence client) throws Exception {
    Once once = client.once("run").withTtl(LONG);
    Work<RuntimeException> leader =
        term -> {
          assertThrows(InterruptedException.class, () -> once.run(OnceTest::swallowAnInterrupt));
          assertTrue(once.run(lock -> {}));
        };
    client.election("boss").withTtl(LONG).lead("me", leader);
    assertFalse(once.run(lock -> fail()));
  }

  @Test
  void successOutlivesItsClientAndTheFirstSessionOfItsMark(TestServer server, Ringfence client)
      throws Exception {
    String name = "€".repeat(300);
    var read = RangeRequest.newBuilder().setKey(Kv.bytes(name + "~once", "key")).build();
    Work<Exception> job =
        lock -> {
          var mark = client.calls.call(client.calls.request(), Rpc.RANGE, read).getKvs(0);
          client.sessions.close(mark.getSessionId()).get();
          server.restart();
        };
    assertTrue(client.once(name).withTtl(LONG).withKeep(LONG).run(job));
    client.close();
    assertFalse(server.client().once(name).run(lock -> fail()));
  }

  @Test
  void runIsForgottenAfterItsKeepTime(Ringfence client) throws Exception {
    Once once = client.once("run").withTtl(LONG);
    // A dead caller's mark. With it, even a slow call may begin.
    client.kv().put("run~once", "running elsewhere");
    assertTrue(once.withKeep(Duration.ofSeconds(3)).run(lock -> {}));
    while (!once.run(lock -> {})) {
      Thread.sleep(100);
    }
  }

  @Test
  void impatientOrOldCallRunsNothing(Ringfence client) throws Exception {
    Once once = client.once("run").withTtl(LONG).withKeep(Duration.ofSeconds(1));
    final Lock other = client.lock("run").withTtl(LONG).acquire();
    Once impatient = once.withWait(Duration.ZERO);
    assertEquals(
        "LOCK_HELD",
        assertThrows(RingfenceException.class, () -> impatient.run(lock -> fail())).reason());
    var old = new FutureTask<>(() -> once.run(lock -> fail()));
    Calls.daemon("test", old).start();
    while (client.kv().list("run/").size() < 2) {
      Thread.sleep(10);
    }
    Thread.sleep(1000);
    other.close();
    assertTrue(assertThrows(ExecutionException.class, old::get).getMessage().contains("older"));
  }
}
