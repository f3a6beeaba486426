import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.options.WatchOption;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import ringfence.Ringfence;

/** The driver for Java. ../interfaces/driver.py describes its lines. */
final class Timer {
  private static final int VALUE_BYTES = 256;
  private static final long STRIDE = 7919;
  private static final int WRITER_PAUSE_MS = 10;
  // A watched value is the time of its put, or one of these.
  private static final long HELLO = 0;
  private static final long STOP = 1;
  private static final ExecutorService POOL = Executors.newCachedThreadPool();

  private interface Release {
    void run() throws Exception;
  }

  private interface Work {
    void run(int number) throws Exception;
  }

  private interface Client {
    void put(String key, String value) throws Exception;

    Release lock(int caller, String name) throws Exception;

    /** Passes each value to {@code goesOn}, until that returns false. */
    void watch(String prefix, Predicate<String> goesOn) throws Exception;
  }

  private record Ours(Ringfence client) implements Client {
    static Client connect(String endpoints) throws Exception {
      return new Ours(Ringfence.builder().endpoints(endpoints.split(",")).connect());
    }

    public void put(String key, String value) throws Exception {
      client.kv().put(key, value);
    }

    public Release lock(int caller, String name) throws Exception {
      return client.lock(name).acquire()::close;
    }

    public void watch(String prefix, Predicate<String> goesOn) throws Exception {
      try (var changes = client.watch(prefix).open()) {
        for (var change : changes) {
          if (!goesOn.test(change.puts().get(0).text())) {
            return;
          }
        }
      }
    }
  }

  private record Jetcd(io.etcd.jetcd.Client client, Map<Integer, Long> leases) implements Client {
    static Client connect(String endpoints) {
      var client = io.etcd.jetcd.Client.builder().target("ip:///" + endpoints).build();
      return new Jetcd(client, new ConcurrentHashMap<>());
    }

    static ByteSequence bytes(String text) {
      return ByteSequence.from(text, UTF_8);
    }

    public void put(String key, String value) throws Exception {
      client.getKVClient().put(bytes(key), bytes(value)).get();
    }

    public Release lock(int caller, String name) throws Exception {
      if (!leases.containsKey(caller)) {
        leases.put(caller, client.getLeaseClient().grant(3600).get().getID());
      }
      var key = client.getLockClient().lock(bytes(name), leases.get(caller)).get().getKey();
      return () -> client.getLockClient().unlock(key).get();
    }

    public void watch(String prefix, Predicate<String> goesOn) throws Exception {
      var ended = new CompletableFuture<Void>();
      var listener =
          io.etcd.jetcd.Watch.listener(
              response -> {
                for (var event : response.getEvents()) {
                  if (!goesOn.test(event.getKeyValue().getValue().toString(UTF_8))) {
                    ended.complete(null);
                  }
                }
              },
              ended::completeExceptionally);
      var option = WatchOption.builder().isPrefix(true).build();
      var watcher = client.getWatchClient().watch(bytes(prefix), option, listener);
      ended.get();
      watcher.close();
    }
  }

  private final Queue<Long> samples = new ConcurrentLinkedQueue<>();
  private final long begunUs = nowUs();
  private final Client client;
  private final String name;
  private final int callers;
  private final int keys;
  private final long durationUs;
  private final long settleUs;
  private volatile long releasedUs;

  private Timer(Client client, String[] words) {
    this.client = client;
    name = words[1];
    callers = Integer.parseInt(words[2]);
    keys = Integer.parseInt(words[3]);
    durationUs = Long.parseLong(words[4]);
    settleUs = Long.parseLong(words[5]);
  }

  public static void main(String[] arguments) {
    try {
      boolean isOurs = arguments[0].equals("ringfence");
      var client = isOurs ? Ours.connect(arguments[1]) : Jetcd.connect(arguments[1]);
      var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
      for (String line = input.readLine(); line != null; line = input.readLine()) {
        String[] words = line.split(" ");
        System.out.println(new Timer(client, words).run(words[0]));
      }
      System.exit(0);
    } catch (Exception error) {
      // The pool's threads would keep the process alive.
      error.printStackTrace();
      System.exit(1);
    }
  }

  private static long nowUs() {
    return System.nanoTime() / 1000;
  }

  private static String padded(long number, int width) {
    String digits = Long.toString(number);
    return "0".repeat(width - digits.length()) + digits;
  }

  private static void join(List<Future<?>> jobs) throws Exception {
    for (Future<?> job : jobs) {
      job.get();
    }
  }

  private String run(String workload) throws Exception {
    String value = padded(0, VALUE_BYTES);
    switch (workload) {
      case "put" -> repeat(step -> client.put("keys/" + padded(step * STRIDE % keys, 8), value));
      case "lock" -> repeat(step -> client.lock(step % callers, name + "-" + step % callers).run());
      case "handoff" -> handOff();
      default -> watch();
    }
    long tookUs = nowUs() - begunUs;
    return tookUs + " " + samples.stream().map(String::valueOf).collect(Collectors.joining(" "));
  }

  private List<Future<?>> everyCaller(Work work) {
    var jobs = new ArrayList<Future<?>>();
    for (int number = 0; number < callers; number++) {
      int caller = number;
      jobs.add(
          POOL.submit(
              () -> {
                work.run(caller);
                return null;
              }));
    }
    return jobs;
  }

  private void repeat(Work operation) throws Exception {
    Work loop =
        caller -> {
          for (int step = caller; step == caller || hasTime(); step += callers) {
            long begun = nowUs();
            operation.run(step);
            samples.add(nowUs() - begun);
          }
        };
    join(everyCaller(loop));
  }

  private boolean hasTime() {
    return nowUs() < begunUs + durationUs;
  }

  private void handOff() throws Exception {
    Work wait =
        caller -> {
          Release release = client.lock(caller, name);
          samples.add(nowUs() - releasedUs);
          releasedUs = nowUs();
          release.run();
        };
    do {
      Release release = client.lock(callers, name);
      final var waiters = everyCaller(wait);
      Thread.sleep(settleUs / 1000);
      releasedUs = nowUs();
      release.run();
      join(waiters);
    } while (hasTime());
  }

  private void watch() throws Exception {
    Set<Integer> listening = ConcurrentHashMap.newKeySet();
    Work listen =
        caller ->
            client.watch(
                name + "/",
                value -> {
                  long number = Long.parseLong(value);
                  listening.add(caller);
                  if (number != HELLO && number != STOP) {
                    samples.add(nowUs() - number);
                  }
                  return number != STOP;
                });
    final var watchers = everyCaller(listen);
    while (listening.size() < callers) {
      write(HELLO);
    }
    for (long endUs = nowUs() + durationUs; nowUs() < endUs; ) {
      write(nowUs());
    }
    write(STOP);
    join(watchers);
  }

  private void write(long number) throws Exception {
    client.put(name + "/key", padded(number, VALUE_BYTES));
    Thread.sleep(WRITER_PAUSE_MS);
  }
}
