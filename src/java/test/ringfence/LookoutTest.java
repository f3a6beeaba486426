package ringfence;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.ConnectivityState;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.function.BooleanSupplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import ringfence.FakeMember.Belief;
import ringfence.v1.ClusterOuterClass.ClusterMembersResponse;
import ringfence.v1.Common.ResponseHeader;

/**
 * Silences of a fake leader. A busy machine can cause extra checks and surveys, so some tests wait
 * for a stretch without them. A wrong client never has one, and fails by the timeout.
 */
@Timeout(300)
class LookoutTest {
  private static final int CALLS = 20;

  private FakeMember leader;
  private FakeMember follower;
  private Ringfence client;

  @BeforeEach
  void connect() throws Exception {
    leader = new FakeMember(1);
    follower = new FakeMember(2);
    Settings settings = Ringfence.builder().environment(Map.of()).timeout(Duration.ofMinutes(1));
    client = settings.endpoints(leader.address(), follower.address()).connect();
  }

  @AfterEach
  void close() {
    client.close();
    leader.close();
    follower.close();
  }

  private static void until(BooleanSupplier condition) throws InterruptedException {
    while (!condition.getAsBoolean()) {
      Thread.sleep(1);
    }
  }

  private FutureTask<List<Entry>> read() {
    var reader = new FutureTask<>(() -> client.kv().list("key"));
    new Thread(reader).start();
    return reader;
  }

  @Test
  void idleClientKeepsUsingEachConnection() throws Exception {
    client.calls.router.lookout.keepOpenInterval = Duration.ZERO;
    for (FakeMember member : List.of(leader, follower)) {
      // A survey's questions come with checks, so only a stretch without those counts.
      int checks;
      do {
        checks = member.checks.get();
        int questions = member.staleQuestions.get();
        until(() -> member.staleQuestions.get() > questions + 1);
      } while (member.checks.get() != checks);
    }
    assertEquals(0, client.calls.router.openCalls.get());
  }

  @Test
  void onlyVeryManyFeedsGetSecondConnection() throws Exception {
    Router router = client.calls.router;
    client.watch("key").open();
    assertEquals(ConnectivityState.IDLE, router.route(Limit.until()).link().crowd.getState(false));
    for (int feeds = 0; feeds < Follower.SHARED_CALLS_MAX; feeds++) {
      client.watch("key").open();
    }
    // After a move, only the next feed connects.
    while (router.route(Limit.until()).link().crowd.getState(false) != ConnectivityState.READY) {
      client.watch("key").open();
    }
  }

  @Test
  void slowCallMovesToTheSuccessor() throws Exception {
    leader.readsProceed = leader.checksProceed = new CompletableFuture<>();
    follower.belief = new Belief(1, 2, 6);
    assertEquals(List.of(), client.kv().list("key"));
    assertEquals(1, follower.reads.get());
  }

  @Test
  void slowCallAsksTheOthersBeforeAnySurvey() throws Exception {
    int surveys;
    do {
      Thread.sleep(300);
      surveys = follower.staleQuestions.get();
      int checks = follower.checks.get();
      leader.readsProceed = leader.checksProceed = new CompletableFuture<>();
      final var reader = read();
      // A survey would have sent a stale question before its second check.
      until(() -> follower.checks.get() > checks + 1);
      leader.checksProceed.complete(null);
      reader.get();
    } while (follower.staleQuestions.get() > surveys);
  }

  @Test
  void slowLeaderKeepsItsCallsAndTheChecksEnd() throws Exception {
    leader.readsProceed = new CompletableFuture<>();
    var readers = new ArrayList<FutureTask<List<Entry>>>();
    for (int i = 0; i < CALLS; i++) {
      readers.add(read());
    }
    until(() -> leader.reads.get() >= CALLS);
    // Young calls would cause five checks a second. Old ones cause only the pings.
    int checks;
    do {
      checks = leader.checks.get();
      Thread.sleep(1500);
    } while (leader.checks.get() > checks + 2);
    leader.readsProceed.complete(null);
    for (var reader : readers) {
      assertEquals(List.of(), reader.get());
    }
    assertEquals(CALLS, leader.reads.get());
  }

  @Test
  void followerNamesSameLeader() throws Exception {
    assertFalse(checkEndsRoute(new Belief(1, 1, 5)));
    assertFalse(checkEndsRoute(new Belief(1, 1, 6)));
  }

  @Test
  void followerNamesNoLeaderOrAnEarlierOne() throws Exception {
    assertFalse(checkEndsRoute(new Belief(1, 0, 6)));
    assertFalse(checkEndsRoute(new Belief(1, 3, 4)));
  }

  @Test
  void followerNamesLeaderOfAnotherCluster() throws Exception {
    assertFalse(checkEndsRoute(new Belief(2, 3, 6)));
  }

  @Test
  void followerNamesSuccessor() throws Exception {
    while (!checkEndsRoute(new Belief(1, 3, 6))) {
      Thread.sleep(1);
    }
  }

  /** Checks the frozen leader beside the client, which is idle and so starts no survey. */
  private boolean checkEndsRoute(Belief ofFollower) throws InterruptedException {
    Router router = client.calls.router;
    Route route = router.route(Limit.until());
    follower.belief = ofFollower;
    follower.alwaysPasses = true;
    leader.checksProceed = new CompletableFuture<>();
    var term = ResponseHeader.newBuilder().setTerm(leader.belief.term());
    var chosen = ClusterMembersResponse.newBuilder().setHeader(term).setLeader(1).build();
    try (var check = new Check(route, chosen, router.linksBeside(route), new Semaphore(0))) {
      assertFalse(check.passes(route.ending()::isOver));
    }
    return route.ending().isOver();
  }

  @Test
  void watchesShareHeartbeatsThatReplaceThePings() throws Exception {
    try (var first = client.watch("first").open();
        var second = client.watch("second").open()) {
      until(() -> !leader.listeners.isEmpty());
      int checks;
      do {
        checks = leader.checks.get();
        for (int beats = 0; beats < 15; beats++) {
          leader.beat();
        }
      } while (leader.checks.get() != checks);
      until(() -> leader.listeners.size() == 1);
      // Only the late heartbeat can end the pause of the pings.
      int beforeSilence = checks;
      until(() -> leader.checks.get() > beforeSilence);
      assertEquals(first.poll(Duration.ZERO), second.poll(Duration.ZERO));
    }
    while (!leader.listeners.isEmpty()) {
      leader.beat();
    }
  }

  @Test
  void oldMemberGetsPingsAndNoSeriesOfStreams() throws Exception {
    leader.isOld = true;
    long begun = System.nanoTime();
    try (var changes = client.watch("key").open()) {
      until(() -> leader.streams.get() > 0);
      int checks = leader.checks.get();
      until(() -> leader.checks.get() > checks + 2);
      assertTrue(changes.poll(Duration.ZERO).isEmpty());
    }
    // A survey may choose a new route, which asks at once.
    long allowed =
        Duration.ofNanos(System.nanoTime() - begun).toSeconds() / 10 + leader.staleQuestions.get();
    assertTrue(leader.streams.get() <= allowed + 1, leader.streams + " streams");
  }
}
