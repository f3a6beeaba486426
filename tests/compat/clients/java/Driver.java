import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.annotations.SerializedName;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import ringfence.Campaign;
import ringfence.Change;
import ringfence.Election;
import ringfence.Lock;
import ringfence.LockRequest;
import ringfence.Ringfence;
import ringfence.RingfenceException;
import ringfence.RingfenceException.Kind;

/** The conformance suite's driver for the Java library. drivers.py describes its protocol. */
final class Driver {
  private static final Gson JSON = new Gson();

  private record Command(
      @SerializedName("do") String action,
      String id,
      String name,
      String value,
      @SerializedName("on_error") String onError,
      String user,
      @SerializedName("password_file") String passwordFile,
      long ttl,
      Long idle,
      boolean skip,
      boolean detached,
      Long limit,
      Long after) {
    void say(String event, Object result) {
      System.out.println(JSON.toJson(Map.of("id", id, "event", event, "value", result)));
    }

    String write(Ringfence client) throws InterruptedException {
      if (action.equals("delete")) {
        client.kv().delete(name);
      } else {
        client.kv().put(name, value);
      }
      return "";
    }

    void report(String event, Callable<String> call) {
      try {
        Optional.ofNullable(call.call()).ifPresent(result -> say(event, result));
      } catch (RingfenceException error) {
        say(event, error.kind() == Kind.COMPACTED ? "compacted" : error.toString());
      } catch (Exception error) {
        say(event, error.toString());
      }
    }
  }

  private final Ringfence client;
  private final Command job;
  private final Thread thread;
  private final Semaphore finish = new Semaphore(0);
  private final FutureTask<Campaign> service = new FutureTask<>(this::prepareService);
  private volatile Ringfence own;
  private volatile Lock held;
  private volatile Campaign campaign;
  private volatile boolean fails;

  private Driver(Ringfence client, Command job) {
    this.client = client;
    this.job = job;
    thread = new Thread(() -> job.report("ended", this::run));
  }

  private Campaign prepareService() {
    own =
        job.user == null
            ? client
            : Ringfence.builder().login(job.user, Path.of(job.passwordFile)).build();
    Election election = onError(own.election(job.name).withTtl(Duration.ofMillis(job.ttl)));
    return (job.idle == null ? election : election.withMaxIdle(Duration.ofMillis(job.idle)))
        .campaign("java");
  }

  /** Returns the job's campaign, which the first caller makes. */
  private Campaign service() throws InterruptedException, ExecutionException {
    service.run();
    return service.get();
  }

  private List<String> status() throws InterruptedException, ExecutionException {
    String state = service().state().name().toLowerCase(Locale.ROOT);
    return List.of(state, service().lastError().map(String::valueOf).orElse(""));
  }

  private String run() throws InterruptedException, ExecutionException {
    var ttl = Duration.ofMillis(job.ttl);
    switch (job.action) {
      case "once" -> {
        var once = client.once(job.name).withTtl(ttl);
        job.say("ran", (job.skip ? once.skipIfBusy() : once).run(this::work));
      }
      case "serve" -> service().run(this::serve);
      case "batch" -> {
        campaign = client.election(job.name).withTtl(ttl).campaign("java");
        campaign.run(this::batch);
      }
      case "hang" -> {
        var limited = client.lock(job.name).withTtl(ttl).withMaxHold(Duration.ofMillis(job.limit));
        new Thread(new FutureTask<>(() -> hang(limited))).start();
        hang(limited);
      }
      case "reenter" -> reenter(client.lock(job.name).withTtl(ttl).shared());
      case "deploy" -> deploy(ttl);
      default -> {
        return job.action.equals("watch") ? watch() : hold();
      }
    }
    return "";
  }

  private Election onError(Election election) {
    var failures = new AtomicInteger();
    return switch (String.valueOf(job.onError)) {
      case "continue" -> election.keepGoing();
      case "twice" -> election.keepGoingIf(error -> failures.incrementAndGet() <= 2);
      default -> election;
    };
  }

  private void batch(Lock term) throws InterruptedException {
    job.say("acquired", term.token());
    while (term.isHeld()) {
      Thread.sleep(10);
    }
    job.say("stopping", true);
    finish.acquire();
    term.kv().put(job.name + "-cursor", "saved");
  }

  private Void hang(LockRequest request) throws InterruptedException {
    request.run(
        lock -> {
          work(lock);
          job.say("working", true);
          new Semaphore(0).acquireUninterruptibly();
        });
    return null;
  }

  private void cancel() {
    if (campaign == null) {
      thread.interrupt();
    } else {
      new Thread(campaign::close).start();
    }
  }

  private void reenter(LockRequest shared) throws InterruptedException {
    shared.run(
        lock -> {
          work(lock);
          shared.run(this::work);
        });
  }

  private void deploy(Duration ttl) throws InterruptedException {
    try (client;
        var standby = client.election(job.name + "-standby").withTtl(ttl).latch("java");
        var leader = client.election(job.name).withTtl(ttl).latch("java")) {
      standby.start();
      leader.start();
      work(leader.await());
    }
    Runtime.getRuntime().halt(0);
  }

  private void serve(Lock term) throws InterruptedException, ExecutionException {
    var limit = Duration.ofMillis(job.limit == null ? job.ttl : job.limit);
    LockRequest inner = client.lock(job.name + "-job").withTtl(limit);
    job.say("acquired", term.token());
    try {
      switch (job.value) {
        case "lock" -> inner.run(this::sleep);
        case "once" -> client.once(job.name + "-job").withTtl(limit).run(this::sleep);
        case "read" -> read(limit);
        case "write" -> write(term);
        case "abort" -> abort();
        case "crash" -> throw new StackOverflowError("the job failed");
        case "sleep" -> term.sleep(Duration.ofHours(1));
        case "progress" -> repeat(term, term::progress);
        case "check" -> repeat(term, term::check);
        case "stall" -> repeat(term, () -> {});
        case "persist" -> persist(term);
        case "guard" -> guard(inner);
        case "return" -> {
          return;
        }
        case "swallow" -> {
          try {
            sleep(term);
          } catch (InterruptedException swallowed) {
            inner.run(this::sleep);
          }
        }
        default -> throw new IllegalStateException("the job failed");
      }
    } finally {
      job.say("stopped", true);
    }
  }

  private static void abort() throws InterruptedException, ExecutionException {
    var batch =
        new FutureTask<>(
            () -> {
              Thread.sleep(Long.MAX_VALUE);
              return null;
            });
    var worker = new Thread(batch);
    worker.start();
    worker.interrupt();
    batch.get();
  }

  private void repeat(Lock term, Runnable sign) throws InterruptedException {
    job.say("working", true);
    try {
      while (term.isHeld()) {
        sign.run();
        Thread.sleep(100);
      }
    } finally {
      new Semaphore(0).acquireUninterruptibly();
    }
  }

  private void persist(Lock term) throws InterruptedException {
    while (true) {
      try {
        own.kv().get("key");
        job.say("working", true);
      } catch (RingfenceException ignored) {
        // The next read may succeed.
      }
      term.sleep(Duration.ofSeconds(5));
    }
  }

  private String proclaim(Command command) throws InterruptedException {
    held.proclaim(command.value);
    return "";
  }

  private void write(Lock term) throws InterruptedException {
    while (true) {
      term.kv().put(job.name + "-key", "");
      job.say("working", true);
      Thread.sleep(100);
    }
  }

  private void guard(LockRequest request) throws InterruptedException {
    try (var lock = request.acquire()) {
      job.say("working", true);
      while (true) {
        lock.check();
        Thread.sleep(100);
      }
    }
  }

  private void read(Duration timeout) throws InterruptedException {
    try (var impatient = Ringfence.builder().timeout(timeout).build()) {
      job.say("working", true);
      while (true) {
        impatient.kv().get("key");
        Thread.sleep(100);
      }
    }
  }

  private void sleep(Lock lock) throws InterruptedException {
    job.say("working", true);
    Thread.sleep(Long.MAX_VALUE);
  }

  /** Returns null if the lock outlives this thread. */
  private String hold() throws InterruptedException {
    var ttl = Duration.ofMillis(job.ttl);
    if (job.action.equals("lead")) {
      client.election(job.name).withTtl(ttl).lead("java", this::work);
    } else if (job.detached) {
      announce(client.lock(job.name).withTtl(ttl).acquire());
      return null;
    } else if (job.limit == null) {
      client.lock(job.name).withTtl(ttl).run(this::work);
    } else if (client
        .lock(job.name)
        .withTtl(ttl)
        .tryAcquire(Duration.ofMillis(job.limit))
        .isEmpty()) {
      return "timeout";
    }
    return "";
  }

  private void announce(Lock lock) {
    held = lock;
    job.say("acquired", lock.token());
    lock.onLost(loss -> job.say("lost", loss.getMessage()));
  }

  private void work(Lock lock) {
    announce(lock);
    finish.acquireUninterruptibly();
    if (fails) {
      throw new IllegalStateException("the job failed");
    }
  }

  private String put(Command command) throws InterruptedException {
    held.kv().put(command.name, command.value);
    return "";
  }

  private String watch() throws InterruptedException {
    var watch = client.watch(job.name);
    try (var changes =
        (job.after == null ? watch.withSnapshot() : watch.afterRevision(job.after)).open()) {
      for (Change change : changes) {
        int keys = change.puts().size() + change.deletes().size();
        if (change.snapshot()) {
          job.say("snapshot", keys);
        } else {
          job.say("change", List.of(change.revision(), keys));
        }
      }
    }
    return "";
  }

  public static void main(String[] arguments)
      throws IOException, InterruptedException, ExecutionException {
    System.setOut(new PrintStream(System.out, true, UTF_8));
    var client = Ringfence.builder().timeout(Duration.ofMinutes(3)).connect();
    var jobs = new HashMap<String, Driver>();
    var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      Command command = JSON.fromJson(line, Command.class);
      Driver target = jobs.get(command.id);
      switch (command.action) {
        case "check" -> command.say("held", target.held.isHeld());
        case "put" -> command.report("written", () -> target.put(command));
        case "write", "delete" ->
            new Thread(() -> command.report("written", () -> command.write(client))).start();
        case "proclaim" -> command.report("proclaimed", () -> target.proclaim(command));
        case "holders" -> {
          var holders = client.holders(command.name).stream();
          command.say("holders", holders.map(one -> List.of(one.token(), one.value())).toList());
        }
        case "status" -> command.say("status", target.status());
        case "finish" -> target.finish.release();
        case "fail" -> {
          target.fails = true;
          target.finish.release();
        }
        case "cancel" -> target.cancel();
        case "count" -> command.say("threads", Thread.activeCount() - 1);
        case "close" ->
            CompletableFuture.runAsync(client::close, close -> new Thread(close).start())
                .thenRun(() -> command.say("closed", ""));
        default -> {
          jobs.put(command.id, new Driver(client, command));
          jobs.get(command.id).thread.start();
        }
      }
    }
    System.exit(0);
  }
}
