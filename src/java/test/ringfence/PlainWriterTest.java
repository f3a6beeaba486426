package ringfence;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.Any;
import com.google.rpc.ErrorInfo;
import io.grpc.Status;
import io.grpc.protobuf.StatusProto;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Unfenced writes at a fake member. */
@Timeout(300)
class PlainWriterTest {
  private static final String VARIABLE = "RINGFENCE_NUMBERED_WRITES";
  private static final Exception FULL = refusal(Status.Code.RESOURCE_EXHAUSTED, "STATE_FULL");
  private static final Exception LEADERLESS = refusal(Status.Code.UNAVAILABLE, "NO_LEADER");
  private static final Exception LOST = Status.UNAVAILABLE.asRuntimeException();

  private FakeMember member;

  private static Exception refusal(Status.Code code, String reason) {
    var details = Any.pack(ErrorInfo.newBuilder().setReason(reason).build());
    var status = com.google.rpc.Status.newBuilder().setCode(code.value()).addDetails(details);
    return StatusProto.toStatusRuntimeException(status.build());
  }

  @BeforeEach
  void start() throws Exception {
    member = new FakeMember(1);
  }

  @AfterEach
  void stop() {
    member.close();
  }

  private Settings settings(String value) {
    Settings settings = Ringfence.builder().environment(Map.of(VARIABLE, value));
    return settings.endpoints(member.address()).timeout(Duration.ofMinutes(3));
  }

  /** Returns an N for each attempt with a number, a U for each other, and then any error's kind. */
  private String put(Settings settings, Exception... failures) throws InterruptedException {
    var attempts = new StringBuffer();
    member.write =
        request -> {
          int count = attempts.append(request.hasRequestId() ? "N" : "U").length();
          return count > failures.length
              ? FakeMember.DONE
              : CompletableFuture.failedFuture(failures[count - 1]);
        };
    try (var client = settings.connect()) {
      client.kv().put("key", "");
      return attempts.toString();
    } catch (RingfenceException error) {
      return attempts + " " + error.kind();
    }
  }

  @Test
  void writeGoesWithoutNumberOnlyIfNoAttemptMayHaveWorked() throws Exception {
    assertEquals("NU", put(settings("on"), FULL));
    assertEquals("NUU", put(settings("on"), FULL, LEADERLESS));
    assertEquals("NN UNKNOWN_OUTCOME", put(settings("on"), LOST, FULL));
    assertEquals("NU UNKNOWN_OUTCOME", put(settings("on"), FULL, LOST));
  }

  @Test
  void optionWinsOverTheVariable() throws Exception {
    for (String value : List.of("true", " 1 ", "Yes", "ON")) {
      assertEquals("N", put(settings(value)));
    }
    for (String value : List.of("False", "0", "no\r", " oFF")) {
      assertEquals("U", put(settings(value)));
    }
    assertEquals("U", put(settings("maybe").numberedWrites(false)));
    assertEquals("N", put(settings("off").numberedWrites(true)));
    for (String value : List.of("", "maybe")) {
      var error = assertThrows(IllegalArgumentException.class, settings(value)::build);
      assertTrue(error.getMessage().contains(VARIABLE + " must be"), error.getMessage());
    }
  }

  @Test
  void slowWriteStaysInTheWindow() throws Exception {
    var slow = new CompletableFuture<Void>();
    var highest = new AtomicLong();
    member.write =
        request -> {
          long sequence = request.getRequestId().getSequence();
          highest.accumulateAndGet(sequence, Math::max);
          return sequence == 1 ? slow : FakeMember.DONE;
        };
    try (var client = settings("on").connect()) {
      var writers = new ArrayList<FutureTask<Long>>();
      for (int i = 0; i < 100; i++) {
        writers.add(new FutureTask<>(() -> client.kv().put("key", "")));
        new Thread(writers.get(i)).start();
      }
      do {
        Thread.sleep(300);
      } while (highest.get() < 64);
      assertEquals(64, highest.get());
      slow.complete(null);
      for (var writer : writers) {
        writer.get();
      }
    }
  }
}
