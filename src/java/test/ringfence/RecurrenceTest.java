package ringfence;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.time.Duration;
import java.time.Instant;
import java.time.YearMonth;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.function.Executable;
import ringfence.testing.RingfenceExtension;
import ringfence.v1.KvOuterClass.PutRequest;
import ringfence.v1.KvOuterClass.RangeRequest;
import ringfence.v1.KvOuterClass.TxnOp;
import ringfence.v1.KvOuterClass.TxnRequest;
import ringfence.v1.SessionGrpc;
import ringfence.v1.SessionOuterClass.SessionDescribeRequest;

/** Covers the names of runs, and how long the cluster remembers them. */
@ExtendWith(RingfenceExtension.class)
@Timeout(300)
class RecurrenceTest {
  private static final Duration LONG = Duration.ofHours(1);

  @Test
  void runsHaveTheNamesAndLifetimesOfTheSharedTable() throws Exception {
    for (List<String> row : SharedTable.rows("periods.tsv")) {
      var unit = ChronoUnit.valueOf(row.get(2).toUpperCase(Locale.ROOT) + "S");
      var runs = new Once.Runs(Recurrence.of(unit), ZoneId.of(row.get(1)), null);
      assertEquals("job/" + row.get(3), runs.name("job", Instant.parse(row.get(0))), "" + row);
      assertEquals(Duration.ofDays(Long.parseLong(row.get(4))), runs.lifetime(), "" + row);
    }
  }

  /** Runs the job, and returns the run's name. */
  private static String finish(Ringfence client, Once once) throws Exception {
    var name = new AtomicReference<String>();
    assertTrue(once.withTtl(LONG).run(lock -> name.set(lock.name())));
    assertFalse(client.once(name.get()).run(lock -> fail()));
    return name.get();
  }

  /** Returns zero for a run that stays for ever. */
  private static Duration lifetime(Ringfence client, String run) throws Exception {
    var read = RangeRequest.newBuilder().setKey(Kv.bytes(run + "~once", "key")).build();
    long id = client.calls.call(client.calls.request(), Rpc.RANGE, read).getKvs(0).getSessionId();
    if (id == 0) {
      return Duration.ZERO;
    }
    var question = SessionDescribeRequest.newBuilder().setSessionId(id).build();
    var keeper = SessionGrpc.newBlockingStub(client.channel()).describe(question).getSession();
    return Duration.ofMillis(keeper.getTtlMs());
  }

  @Test
  void periodOrKeepTimeEndsTheMemoryOfRuns(Ringfence client) throws Exception {
    YearMonth before = YearMonth.now();
    String run = finish(client, client.once("report").withPeriod(ChronoUnit.MONTHS));
    assertTrue(List.of("report/" + before, "report/" + YearMonth.now()).contains(run), run);
    assertEquals(Duration.ofDays(93), lifetime(client, run));
    Once brief = client.once("short").withKeep(LONG).withZone(ZoneOffset.UTC);
    assertEquals(LONG, lifetime(client, finish(client, brief.withPeriod(ChronoUnit.DAYS))));
  }

  @Test
  void runStaysForEverBesideManyLikeIt(Ringfence client) throws Exception {
    for (int first = 0; first < 1000; first += 100) {
      var puts = TxnRequest.newBuilder();
      for (int tenant = first; tenant < first + 100; tenant++) {
        var key = Kv.bytes("migrate/2027/" + tenant + "~once", "key");
        puts.addThen(TxnOp.newBuilder().setPut(PutRequest.newBuilder().setKey(key)));
      }
      client.calls.call(client.calls.request(), Rpc.TXN, puts.build());
    }
    assertEquals(Duration.ZERO, lifetime(client, finish(client, client.once("migrate/2027/x"))));
  }

  private static void refuses(String words, Executable call) {
    String message = assertThrows(IllegalArgumentException.class, call).getMessage();
    assertTrue(message.contains(words), message);
  }

  @Test
  void badPeriodOrZoneIsNamed(Ringfence client) {
    Once job = client.once("job");
    refuses("YEARS is no period", () -> job.withPeriod(ChronoUnit.YEARS));
    refuses("a zone needs a period", () -> job.withZone(ZoneOffset.UTC).run(lock -> fail()));
    refuses("name", () -> client.once("").withPeriod(ChronoUnit.DAYS).run(lock -> fail()));
    refuses("Europe/Berln", () -> Recurrence.checkZone(ZoneId.of("GMT"), "Europe/Berln"));
    assertEquals(ZoneId.of("GMT"), Recurrence.checkZone(ZoneId.of("GMT"), ":/etc/localtime"));
  }
}
