package ringfence;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executor;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** A candidate that campaigns until it is closed, through any loss, outage or refusal. */
public final class LeaderLatch implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(LeaderLatch.class);
  private static final Executor OWN_THREAD = Runnable::run;

  /** The stages of a latch's life. */
  public enum State {
    LATENT,
    STARTED,
    CLOSED
  }

  private record Subscriber(LeaderLatchListener listener, Executor executor) {}

  private final Calls calls;
  private final Election election;
  private final Claimant claimant;
  private final String id;
  private final List<Subscriber> subscribers = new CopyOnWriteArrayList<>();
  private final AtomicBoolean isStarted = new AtomicBoolean();
  private final Pauses pauses = new Pauses();
  private final Ending ending = new Ending();
  private final CompletableFuture<Void> resigned = new CompletableFuture<>();
  private volatile Ending changed = new Ending();
  private volatile Lock term;
  private volatile Thread listening;
  private boolean isToldToLead;

  LeaderLatch(Calls calls, Election election, Claimant claimant, String id) {
    this.calls = calls;
    this.election = election;
    this.claimant = claimant;
    this.id = id;
  }

  /** Joins the election in the background. A latch starts only once. */
  public void start() {
    if (ending.isOver() || isStarted.getAndSet(true)) {
      throw new IllegalStateException("the latch was started or closed before");
    }
    Calls.daemon("latch", this::campaign).start();
  }

  /** Reads the clock and sends no request, so it is right just after a long pause of the JVM. */
  public boolean hasLeadership() {
    return getTerm().isPresent();
  }

  /** Returns the current term, with its token and fenced keys. Closing it steps down. */
  public Optional<Lock> getTerm() {
    return Optional.ofNullable(term).filter(lock -> lock.isHeld() && !ending.isOver());
  }

  /**
   * Waits until this candidate leads, and returns the term.
   *
   * @throws RingfenceException if the latch or its client closes, or if the cluster has refused all
   *     of its claims so far, except for a stale login or a full cluster. The latch keeps trying
   *     after a refusal
   */
  public Lock await() throws InterruptedException {
    Limit limit = Limit.until(ending, calls.open);
    return awaitTerm(limit).orElseThrow(() -> calls.whyOver(limit, ""));
  }

  /** Like {@link #await()}, but returns false after this time, or when the latch is closed. */
  public boolean await(long timeout, TimeUnit unit) throws InterruptedException {
    return awaitTerm(Limit.of(Duration.ofNanos(unit.toNanos(timeout)), ending, calls.open))
        .isPresent();
  }

  private Optional<Lock> awaitTerm(Limit limit) throws InterruptedException {
    if (getState() == State.LATENT) {
      throw new IllegalStateException("call start() before await()");
    }
    while (true) {
      Ending change = changed;
      Optional<Lock> current = getTerm();
      RuntimeException refusal = claimant.refusal();
      if (refusal != null && claimant.isFinal(refusal) && getState() != State.CLOSED) {
        throw refusal;
      }
      if (current.isPresent() || limit.isOver()) {
        return current;
      }
      limit.and(change).sleep();
    }
  }

  /** Adds a listener, which runs on the latch's own thread. Add it before {@link #start}. */
  public void addListener(LeaderLatchListener listener) {
    addListener(listener, OWN_THREAD);
  }

  /**
   * Adds a listener that runs on the executor. The latch waits for each call. If the executor
   * rejects a call, or doesn't begin it within the TTL, the latch's own thread makes it.
   */
  public void addListener(LeaderLatchListener listener, Executor executor) {
    subscribers.add(
        new Subscriber(
            Objects.requireNonNull(listener, "listener"),
            Objects.requireNonNull(executor, "executor")));
  }

  /** Removes a listener. */
  public void removeListener(LeaderLatchListener listener) {
    subscribers.removeIf(subscriber -> subscriber.listener == listener);
  }

  /** Returns the value that this candidate publishes. */
  public String getId() {
    return id;
  }

  /** Returns the refusal that keeps this candidate out of the election now, if there is one. */
  public Optional<RuntimeException> getRefusal() {
    return Optional.ofNullable(claimant.refusal());
  }

  /** Returns the stage. */
  public State getState() {
    if (ending.isOver() || calls.open.isOver()) {
      return State.CLOSED;
    }
    return isStarted.get() ? State.STARTED : State.LATENT;
  }

  /** Returns the leader. Without one, the result has an empty id and isn't a leader. */
  public Participant getLeader() throws InterruptedException {
    return election.leader().orElse(new Participant("", false, 0, ""));
  }

  /** See {@link Election#participants}. */
  public List<Participant> getParticipants() throws InterruptedException {
    return election.participants();
  }

  /**
   * Leaves the election. A leader first calls {@code notLeader}, and its fenced writes work until
   * that returns; stop any other work before. It waits at most the client's timeout.
   */
  @Override
  public void close() {
    ending.end("the latch is closed");
    Optional.ofNullable(term).ifPresent(Lock::retire);
    if (isStarted.get() && Thread.currentThread() != listening) {
      Limit.of(calls.timeout).awaitUninterruptibly(resigned);
    }
  }

  /** Survives any failure, and the interrupts that listeners leave behind. */
  private void campaign() {
    Limit limit = Limit.until(ending, calls.open);
    for (Throwable failure = null; failure != null || !limit.isOver(); ) {
      try {
        if (failure != null) {
          recover(failure, limit);
          failure = null;
        } else {
          term = claimant.campaign(limit, Lock.Use.MANUAL);
          Duration length = serve(term);
          limit.atMost(pauses.after(length, false)).sleep();
        }
      } catch (Throwable error) {
        // The heap may be full, so this allocates nothing.
        failure = error;
        LockSupport.parkNanos(10_000_000);
      }
    }
    ending.end("the latch is closed");
    resigned.complete(null);
  }

  private void recover(Throwable failure, Limit limit) throws InterruptedException {
    if (term != null) {
      resign(term);
    }
    if (!limit.isOver() && !(failure instanceof InterruptedException)) {
      claimant.report(
          failure instanceof RuntimeException known ? known : new IllegalStateException(failure));
      announce();
      limit.atMost(Claimant.REFUSAL_PAUSE).sleep();
    }
  }

  private void announce() {
    Ending change = changed;
    changed = new Ending();
    change.end("the latch has news");
  }

  /** Returns the term's length. */
  private Duration serve(Lock lock) {
    final long begun = System.nanoTime();
    announce();
    isToldToLead = true;
    tell(lock, LeaderLatchListener::isLeader);
    Limit.until(ending, lock.ending).awaitUninterruptibly(resigned);
    Duration length = Duration.ofNanos(System.nanoTime() - begun);
    resign(lock);
    return length;
  }

  private void resign(Lock lock) {
    lock.retire();
    if (isToldToLead) {
      tell(lock, LeaderLatchListener::notLeader);
      isToldToLead = false;
    }
    if (calls.open.isOver()) {
      // Work may still run until the program closes the latch.
      Limit.until(ending, lock.session.ending).awaitUninterruptibly(resigned);
    }
    LockLostException loss = lock.release();
    term = null;
    if (loss != null && !calls.open.isOver()) {
      LOG.warn("a term of leadership ended: {}", loss.getMessage());
    }
  }

  private void tell(Lock lock, Consumer<LeaderLatchListener> news) {
    for (Subscriber subscriber : subscribers) {
      var begun = new CompletableFuture<Void>();
      var done = new Semaphore(0);
      Runnable once =
          () -> {
            if (begun.complete(null)) {
              try {
                hear(subscriber.listener, news);
              } finally {
                done.release();
              }
            }
          };
      if (subscriber.executor == OWN_THREAD) {
        once.run();
      } else {
        Ending rejected = submit(subscriber.executor, once);
        Limit.of(Duration.ofNanos(lock.session.ttlNanos), rejected).awaitUninterruptibly(begun);
      }
      if (!begun.isDone()) {
        LOG.warn("the leader latch {} calls a listener itself, because its executor didn't", id);
        once.run();
      }
      done.acquireUninterruptibly();
      Thread.interrupted();
    }
  }

  /** Uses a new thread, because a full executor may block. The result ends at a rejection. */
  private Ending submit(Executor executor, Runnable call) {
    var rejected = new Ending();
    Consumer<Throwable> reject =
        error -> {
          rejected.end("the call was rejected");
          LOG.debug("an executor of the leader latch {} rejected a call", id, error);
        };
    try {
      Thread thread = Calls.daemon("listener", () -> executor.execute(call));
      thread.setUncaughtExceptionHandler((failed, error) -> reject.accept(error));
      thread.start();
    } catch (OutOfMemoryError noThread) {
      reject.accept(noThread);
    }
    return rejected;
  }

  private void hear(LeaderLatchListener listener, Consumer<LeaderLatchListener> news) {
    listening = Thread.currentThread();
    try {
      news.accept(listener);
    } catch (Throwable error) {
      LOG.error("a listener of the leader latch {} failed", id, error);
    } finally {
      listening = null;
    }
  }
}
