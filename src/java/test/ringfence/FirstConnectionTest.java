package ringfence;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.fail;

import com.google.protobuf.ByteString;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import ringfence.RingfenceException.Kind;
import ringfence.v1.Common.KeyValue;
import ringfence.v1.KvOuterClass.RangeResponse;

/** Calls with a short limit, on a client that has no connection yet. */
@Timeout(300)
class FirstConnectionTest {
  private static Ringfence build(FakeMember member, Duration timeout) {
    Settings settings = Ringfence.builder().environment(Map.of()).timeout(timeout);
    return settings.endpoints(member.address()).build();
  }

  @Test
  void skippingCallWaitsForSlowFirstConnection() throws Exception {
    try (var member = new FakeMember(1)) {
      var mark = KeyValue.newBuilder().setValue(ByteString.copyFromUtf8("done"));
      member.found = RangeResponse.newBuilder().addKvs(mark).build();
      // The member answers after more than a third of the timeout.
      member.checksProceed =
          new CompletableFuture<Void>().completeOnTimeout(null, 12, TimeUnit.SECONDS);
      try (Ringfence client = build(member, Duration.ofSeconds(30))) {
        assertFalse(client.once("run").skipIfBusy().run(lock -> fail()));
      }
    }
  }

  @Test
  void outageEndsTheWaitForTheFirstConnection() throws Exception {
    try (var member = new FakeMember(1)) {
      member.belief = new FakeMember.Belief(1, 0, 5);
      try (Ringfence client = build(member, Duration.ofHours(1))) {
        // A wait for the whole timeout would outlast the test.
        Limit limit = client.calls.brief(3600);
        var error =
            assertThrows(
                RingfenceException.class,
                () -> client.calls.retryBriefly(limit, (route, bound) -> route));
        assertEquals(Kind.UNAVAILABLE, error.kind());
      }
    }
  }
}
