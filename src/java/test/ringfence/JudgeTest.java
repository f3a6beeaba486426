package ringfence;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.FutureTask;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import ringfence.testing.RingfenceExtension;
import ringfence.testing.TestServer;

/** Ends each kind of hold in each way, and compares the lock's history with the shared table. */
@ExtendWith(RingfenceExtension.class)
@Timeout(600)
class JudgeTest {
  private static final Duration LONG = Duration.ofHours(1);
  private static final Pattern VERDICT = Pattern.compile("\"explanation\":\"(?!holds)(\\w+)");

  private TestServer server;

  /** The campaign of the last term. */
  private volatile Campaign campaign;

  private static void fail(Lock lock) throws IOException {
    throw new IOException("a test");
  }

  private static void crash(Lock lock) {
    throw new StackOverflowError("a test");
  }

  private static void interrupt(Lock lock) throws InterruptedException {
    new Thread(Thread.currentThread()::interrupt).start();
    Thread.sleep(LONG.toMillis());
  }

  private static void swallowInterrupt(Lock lock) {
    assertThrows(InterruptedException.class, () -> interrupt(lock));
  }

  private static void failAfterInterrupt(Lock lock) throws IOException {
    swallowInterrupt(lock);
    fail(lock);
  }

  private void closeCampaign(Lock term) throws InterruptedException {
    campaign.close();
    term.sleep();
  }

  /** Waits for the loss, and keeps a candidate from leading again. */
  private void awaitLoss(Lock lock) throws IOException {
    assertThrows(Exception.class, lock::sleep);
    if (campaign != null) {
      campaign.close();
    }
    fail(lock);
  }

  private void revoke(Lock lock) throws IOException {
    // The loss interrupts this thread, so another one makes the request.
    new Thread(task(() -> server.lose(lock.name()))).start();
    awaitLoss(lock);
  }

  private interface Action {
    void run() throws Exception;
  }

  private static FutureTask<Void> task(Action action) {
    return new FutureTask<>(
        () -> {
          action.run();
          return null;
        });
  }

  private List<Work<?>> waysTo(String end) {
    return switch (end) {
      case "returns" -> List.of(lock -> {});
      case "error" -> List.of(JudgeTest::fail, JudgeTest::failAfterInterrupt);
      case "crash" -> List.of(JudgeTest::crash);
      case "cancelled" -> List.of(JudgeTest::interrupt, JudgeTest::swallowInterrupt);
      case "handed over" -> List.of(this::closeCampaign);
      case "revoked" -> List.of(this::revoke);
      case "held too long" -> List.of(this::awaitLoss);
      // A signal unwinds no thread.
      case "terminated", "interrupted", "hung up" -> List.of();
      default -> throw new AssertionError("no work ends a hold by " + end);
    };
  }

  /** Holds in a thread of its own, which takes the work's exceptions and interrupts along. */
  private void hold(Ringfence client, String kind, String name, Work<?> work) throws Exception {
    Duration limit = name.contains("too long") ? Duration.ofSeconds(1) : LONG;
    Election election = client.election(name).withTtl(LONG).withMaxHold(limit);
    campaign = kind.equals("term") ? election.campaign("me") : null;
    Action holding =
        switch (kind) {
          case "once" -> () -> client.once(name).withTtl(LONG).withMaxHold(limit).run(work);
          case "block" -> () -> client.lock(name).withTtl(LONG).withMaxHold(limit).run(work);
          default -> () -> campaign.run(work);
        };
    var thread = new Thread(task(holding));
    thread.start();
    thread.join();
  }

  /** Waits for the end of a lock's hold, and returns the history's word for it. */
  private String verdict(String name) throws IOException {
    String cli = System.getenv().getOrDefault("RINGFENCE_CLI", "ringfence");
    var history = new ProcessBuilder(cli, "--json", "--timeout=60s", "lock", "history", name);
    history.environment().put("RINGFENCE_ENDPOINTS", server.endpoint());
    while (true) {
      var printed = new String(history.start().getInputStream().readAllBytes(), UTF_8);
      var found = VERDICT.matcher(printed);
      if (found.find()) {
        return found.group(1);
      }
    }
  }

  @Test
  void historyHasTheVerdictsOfTheSharedTable(TestServer server, Ringfence client) throws Exception {
    this.server = server;
    List<List<String>> table = SharedTable.rows("ends.tsv");
    int holds = 0;
    for (List<String> row : table.subList(1, table.size())) {
      for (String kind : List.of("once", "block", "term")) {
        String wanted = row.get(table.get(0).indexOf(kind));
        for (Work<?> work : wanted.equals("-") ? List.<Work<?>>of() : waysTo(row.get(0))) {
          String name = kind + ", " + row.get(0) + " " + holds++;
          hold(client, kind, name, work);
          assertEquals(wanted, verdict(name), name);
        }
      }
    }
  }

  @Test
  void closedClientFailsBlocksButNotTerms(TestServer server) throws Exception {
    this.server = server;
    for (String kind : List.of("block", "term")) {
      Ringfence client = server.client();
      Work<RuntimeException> work =
          lock -> {
            new Thread(client::close).start();
            lock.sleep();
          };
      hold(client, kind, kind, work);
      assertEquals(kind.equals("block") ? "failed" : "released", verdict(kind));
    }
  }
}
