package ringfence;

import java.time.Duration;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;

/** Raises suspicions while a call is slow and young. */
final class SlowCalls {
  /** An older call causes no more checks. The heartbeats or the pings cover it. */
  private static final Duration YOUNG_FOR = Duration.ofSeconds(2);

  /** A call, without its answer, which may be large. */
  private static final class Call {
    final Route route;
    final boolean isWait;
    final Limit quick = Limit.of(Lookout.SLOW_AFTER);
    final Limit young = Limit.of(YOUNG_FOR);
    volatile boolean isDone;

    Call(Route route, boolean isWait) {
      this.route = route;
      this.isWait = isWait;
    }

    /** A wait is slow by nature, so it raises no suspicion while heartbeats flow. */
    boolean matters() {
      return !isDone
          && !young.isOver()
          && !route.ending().isOver()
          && !(isWait && route.health().hasHeartbeats);
    }
  }

  /** The oldest call comes first. A timer for each call would wake a thread for each. */
  private final BlockingQueue<Call> calls = new LinkedBlockingQueue<>();

  /** Notes a call that has just been sent, and returns its future. */
  <A> CompletableFuture<A> track(Route route, Rpc<?, ?> rpc, CompletableFuture<A> answer) {
    var call = new Call(route, rpc == Rpc.ACQUIRE);
    answer.whenComplete(
        (value, error) -> {
          call.isDone = true;
          if (error == null) {
            route.health().signsOfLife.incrementAndGet();
          }
        });
    calls.add(call);
    return answer;
  }

  void run(Lookout lookout) throws InterruptedException {
    while (true) {
      Call call = calls.take();
      if (call.matters()) {
        call.quick.sleep();
      }
      while (call.matters()) {
        lookout.suspect();
        Limit.of(Lookout.CHECK_INTERVAL).sleep();
      }
    }
  }
}
