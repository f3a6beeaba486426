package ringfence;

import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import ringfence.RingfenceException.Kind;

/** Retries calls, and owns the client's threads. */
final class Calls {
  private static final Logger LOG = LoggerFactory.getLogger(Calls.class);

  private static final long RESTART_PAUSE_MS = 200;

  /** One try. It throws {@link StatusRuntimeException}; its limit ends with its route. */
  interface Attempt<T> {
    T run(Route route, Limit limit) throws InterruptedException;
  }

  /** A background job, which the client's end interrupts. */
  interface Task {
    void run() throws InterruptedException;
  }

  final Router router;
  final Duration timeout;

  /** The program chose the timeout, so it also ends a transfer that progresses. */
  private final boolean isTimeoutFirm;

  /** Ends when the client begins to close. */
  final Ending open = new Ending();

  /** Ends one timeout after the client was made. */
  private final Limit start;

  final TokenFile token;

  /** Null unless the client logs in by itself. */
  private final Login login;

  private final ExecutorService tasks = Executors.newCachedThreadPool(job -> daemon("task", job));

  /** Repeats calls and resumes streams. It never blocks, and runs none of the program's code. */
  private final ScheduledThreadPoolExecutor timer =
      new ScheduledThreadPoolExecutor(
          1, job -> daemon("timer", job), new ThreadPoolExecutor.DiscardPolicy());

  final Turnstile resumes = new Turnstile(timer);

  Calls(Router router, TokenFile token, Login login, Duration timeout, boolean isTimeoutFirm) {
    this.router = router;
    this.token = token;
    this.login = login;
    this.timeout = timeout;
    this.isTimeoutFirm = isTimeoutFirm;
    start = request();
    timer.setRemoveOnCancelPolicy(true);
    spawn(() -> router.run(this));
    spawn(() -> router.slowCalls.run(router.lookout));
    spawn(() -> router.heartbeats.run(router));
    if (login != null) {
      spawn(() -> login.run(this));
    }
  }

  static Thread daemon(String name, Runnable job) {
    var thread = new Thread(job, "ringfence-" + name);
    thread.setDaemon(true);
    return thread;
  }

  /** Runs the task, and starts it again after any failure, even an {@link OutOfMemoryError}. */
  void spawn(Task task) {
    tasks.execute(
        () -> {
          for (Throwable failure = null; !tasks.isShutdown(); ) {
            try {
              if (failure != null) {
                Thread.sleep(RESTART_PAUSE_MS);
                LOG.error("a task of the client failed, and starts again", failure);
              }
              task.run();
              return;
            } catch (Throwable error) {
              // The heap may be full, so this allocates nothing.
              failure = error;
            }
          }
        });
  }

  Future<?> after(long nanos, Runnable job) {
    return timer.schedule(job, nanos, TimeUnit.NANOSECONDS);
  }

  void stop() {
    timer.shutdownNow();
    tasks.shutdownNow();
    try {
      tasks.awaitTermination(TimeUnit.NANOSECONDS.convert(timeout), TimeUnit.NANOSECONDS);
      router.close();
    } catch (InterruptedException interrupt) {
      Thread.currentThread().interrupt();
    }
  }

  /** Returns the limit for one request of the program. */
  Limit request() {
    return Limit.of(timeout, open);
  }

  /**
   * Returns a limit of a part of the timeout. That time begins after the first connection, because
   * a new JVM needs seconds of CPU time for it, which is no outage.
   */
  Limit brief(int divisor) throws InterruptedException {
    router.awaitFirstRoute(start);
    return Limit.of(timeout.dividedBy(divisor), open);
  }

  /** Like {@link #request}, but the default timeout waits for a transfer that progresses. */
  Limit transfer() {
    return request().extendedWhile(() -> !isTimeoutFirm && router.isBusy(Router.PROBE_TIMEOUT));
  }

  /** Makes a request that is safe to repeat. */
  <Q, A> A call(Limit limit, Rpc<Q, A> rpc, Q request) throws InterruptedException {
    return retryBriefly(limit, (route, bound) -> route.call(rpc, request, bound));
  }

  /** Like {@link #retry}, for requests that don't wait. It gives up attempts that may be stuck. */
  <T> T retryBriefly(Limit limit, Attempt<T> attempt) throws InterruptedException {
    var tries = new AtomicInteger();
    return repeat(
        limit,
        false,
        (route, bound) -> {
          Duration patience = Route.patience(tries.getAndIncrement());
          return attempt.run(
              route, route.isDirect() ? bound : bound.cutAfter(patience, route::mayHideHang));
        });
  }

  /** Repeats the attempt until it succeeds, the cluster refuses it, or the limit is over. */
  <T> T retry(Limit limit, Attempt<T> attempt) throws InterruptedException {
    router.heartbeats.beginWait();
    try {
      return repeat(limit, true, attempt);
    } finally {
      router.heartbeats.endWait();
    }
  }

  <T> T repeat(Limit limit, boolean isWait, Attempt<T> attempt) throws InterruptedException {
    router.openCalls.incrementAndGet();
    try {
      String problem = "no answer";
      int failures = 0;
      for (Route route = route(limit, isWait); route != null; route = route(limit, isWait)) {
        String used = token.current();
        Limit bound = limit.and(route.ending());
        Limit young = Limit.of(Router.PING_INTERVAL);
        try {
          return attempt.run(route, bound);
        } catch (StatusRuntimeException error) {
          Failure failure = Failure.of(error);
          if (replacesToken(failure, used)) {
            continue;
          } else if (!isWorthRetrying(failure, used)) {
            throw failure.toException();
          }
          if (!bound.isOver()) {
            problem = route.link() + ": " + failure.message();
            failures = young.isOver() ? 0 : failures + 1;
            router.doubt();
            bound.atMost(Limit.backoff(failures)).sleep();
          }
          if (limit.isPastDeadline()) {
            break;
          }
        }
      }
      throw whyOver(limit, problem);
    } finally {
      router.openCalls.decrementAndGet();
    }
  }

  boolean logsIn() {
    return login != null;
  }

  /** Returns whether the failure is the refusal of this token, and the client logs in again. */
  boolean replacesToken(Failure failure, String used) {
    if (!logsIn() || !failure.isStaleLogin()) {
      return false;
    }
    login.noteRefusal(used);
    return true;
  }

  /** Waits for the login and for a member. Returns null if the limit is over first. */
  private Route route(Limit limit, boolean isWait) throws InterruptedException {
    if (login != null && !login.await(limit, isWait)) {
      throw whyOver(limit, "the client isn't logged in yet");
    }
    return router.route(limit);
  }

  private boolean isWorthRetrying(Failure failure, String usedToken) {
    return failure.isTransient() || failure.isForbidden() && !token.reload().equals(usedToken);
  }

  RingfenceException whyOver(Limit limit, String problem) {
    if (limit.cause() != null) {
      return new RingfenceException(Kind.CLOSED, limit.cause());
    }
    String trouble = router.trouble();
    return new RingfenceException(
        Kind.UNAVAILABLE, "the cluster is unavailable: " + (trouble.isEmpty() ? problem : trouble));
  }

  /**
   * Like {@link #retryBriefly}, but without a thread. It fails with the last gRPC error. Only with
   * {@code mayLogIn} does a refused token cause a new login.
   */
  <T> CompletableFuture<T> retryAsync(
      Limit limit, boolean mayLogIn, Function<Route, CompletableFuture<T>> attempt) {
    var result = new CompletableFuture<T>();
    router.openCalls.incrementAndGet();
    result.whenComplete((value, error) -> router.openCalls.decrementAndGet());
    tryAsync(limit, mayLogIn, attempt, result, 0);
    return result;
  }

  private void cutIfStuck(CompletableFuture<?> call, Route route, Duration patience) {
    Runnable check =
        () -> {
          if (route.mayHideHang()) {
            call.completeExceptionally(Failure.retry("no answer"));
          } else if (!call.isDone()) {
            cutIfStuck(call, route, Router.PING_INTERVAL);
          }
        };
    after(patience.toNanos(), check);
  }

  private <T> void tryAsync(
      Limit limit,
      boolean mayLogIn,
      Function<Route, CompletableFuture<T>> attempt,
      CompletableFuture<T> result,
      int failures) {
    Route route = router.route();
    String used = token.current();
    CompletableFuture<T> call =
        route == null
            ? CompletableFuture.failedFuture(Failure.retry("no member answers"))
            : route.ending().bind(attempt.apply(route));
    if (route != null && !route.isDirect()) {
      cutIfStuck(call, route, Route.patience(failures));
    }
    call.whenComplete(
        (value, error) -> {
          if (error == null) {
            result.complete(value);
            return;
          }
          Failure failure = Failure.of(error);
          boolean awaitsLogin =
              mayLogIn && login != null && failure.isStaleLogin() && login.noteRefusal(used);
          if (limit.isOver() || !awaitsLogin && !isWorthRetrying(failure, used)) {
            result.completeExceptionally(error);
          } else {
            router.doubt();
            after(
                Limit.backoff(failures).toNanos(),
                () -> tryAsync(limit, mayLogIn, attempt, result, failures + 1));
          }
        });
  }
}
