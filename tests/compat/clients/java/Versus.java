import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import java.time.Duration;
import java.util.ArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import ringfence.Ringfence;

/** Measures locks with jetcd and with our library. Arguments: THREADS ROUNDS. */
final class Versus {
  private interface Cycle {
    void run(String name) throws InterruptedException, ExecutionException;
  }

  private Versus() {}

  public static void main(String[] arguments) throws InterruptedException, ExecutionException {
    int threads = Integer.parseInt(arguments[0]);
    try (var ours = Ringfence.builder().timeout(Duration.ofMinutes(1)).connect();
        var theirs =
            Client.builder().target("ip:///" + System.getenv("RINGFENCE_ENDPOINTS")).build()) {
      long lease = theirs.getLeaseClient().grant(3600).get().getID();
      var locks = theirs.getLockClient();
      Cycle byJetcd =
          name ->
              locks.unlock(locks.lock(ByteSequence.from(name, UTF_8), lease).get().getKey()).get();
      for (int round = 0; round < Integer.parseInt(arguments[1]); round++) {
        System.out.println(
            rate(threads, name -> ours.lock(name).acquire().close())
                + " "
                + rate(threads, byJetcd));
      }
    }
    System.exit(0);
  }

  /** Returns the cycles per second. Each thread has its own lock. */
  private static double rate(int threads, Cycle cycle)
      throws InterruptedException, ExecutionException {
    var pool = Executors.newFixedThreadPool(threads);
    var jobs = new ArrayList<Future<Integer>>();
    long begun = System.nanoTime();
    for (int thread = 0; thread < threads; thread++) {
      String name = "bench-" + thread;
      jobs.add(
          pool.submit(
              () -> {
                int done = 0;
                for (; done == 0 || System.nanoTime() - begun < 100_000_000; done++) {
                  cycle.run(name);
                }
                return done;
              }));
    }
    pool.shutdown();
    double cycles = 0;
    for (Future<Integer> job : jobs) {
      cycles += job.get();
    }
    return cycles * 1e9 / (System.nanoTime() - begun);
  }
}
