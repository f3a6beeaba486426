package ringfence;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** A candidate that campaigns until it is closed, also after each loss and through any outage. */
public final class LeaderLatch implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(LeaderLatch.class);

  /** The stages of a latch's life. */
  public enum State {
    LATENT,
    STARTED,
    CLOSED
  }

  private record Subscriber(LeaderLatchListener listener, Executor executor) {}

  private final Calls calls;
  private final Election election;
  private final LockRequest request;
  private final String id;
  private final List<Subscriber> subscribers = new CopyOnWriteArrayList<>();
  private final AtomicBoolean isStarted = new AtomicBoolean();
  private final Ending ending = new Ending();
  private final CompletableFuture<Void> resigned = new CompletableFuture<>();
  private volatile Ending nextTerm = new Ending();
  private volatile Lock term;
  private volatile RuntimeException refusal;
  private volatile Thread listening;

  LeaderLatch(Calls calls, Election election, LockRequest request, String id) {
    this.calls = calls;
    this.election = election;
    this.request = request;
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
   * @throws RingfenceException if the latch or its client closes, or the cluster refuses it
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
      Ending change = nextTerm;
      Optional<Lock> current = getTerm();
      if (current.isPresent() || limit.isOver()) {
        if (refusal != null) {
          throw refusal;
        }
        return current;
      }
      limit.and(change).sleep();
    }
  }

  /** Adds a listener, which runs on the latch's own thread. Add it before {@link #start}. */
  public void addListener(LeaderLatchListener listener) {
    addListener(listener, Runnable::run);
  }

  /** Adds a listener that runs on the executor. The latch waits for each call. */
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

  /** Returns the stage. A refusal by the cluster closes the latch. */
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
   * Leaves the election. A leader first calls {@code notLeader}; stop any other work before. It
   * waits at most the client's timeout.
   */
  @Override
  public void close() {
    ending.end("the latch is closed");
    Optional.ofNullable(term).ifPresent(Lock::retire);
    if (isStarted.get() && Thread.currentThread() != listening) {
      Limit.of(calls.timeout).awaitUninterruptibly(resigned);
    }
  }

  private void campaign() {
    Limit limit = Limit.until(ending, calls.open);
    try {
      while (!limit.isOver()) {
        serve(request.acquire(limit, Lock.Use.MANUAL));
      }
    } catch (InterruptedException interrupt) {
      LOG.error("the leader latch {} was interrupted, and has stopped", id);
    } catch (RuntimeException error) {
      if (!limit.isOver()) {
        refusal = error;
        LOG.error("the leader latch {} has stopped", id, error);
      }
    } finally {
      ending.end("the latch is closed");
      resigned.complete(null);
    }
  }

  private void serve(Lock lock) {
    term = lock;
    Ending change = nextTerm;
    nextTerm = new Ending();
    change.end("a term has begun");
    tell(LeaderLatchListener::isLeader);
    Limit.until(ending, lock.ending).awaitUninterruptibly(resigned);
    lock.retire();
    tell(LeaderLatchListener::notLeader);
    if (calls.open.isOver()) {
      // Work may still run until the program closes the latch.
      Limit.until(ending, lock.session.ending).awaitUninterruptibly(resigned);
    }
    LockLostException loss = lock.release();
    if (loss != null && !calls.open.isOver()) {
      LOG.warn("a term of leadership ended: {}", loss.getMessage());
    }
  }

  private void tell(Consumer<LeaderLatchListener> news) {
    for (Subscriber subscriber : subscribers) {
      Runnable call =
          () -> {
            listening = Thread.currentThread();
            news.accept(subscriber.listener);
          };
      try {
        CompletableFuture.runAsync(call, subscriber.executor).join();
      } catch (RuntimeException error) {
        LOG.error("a listener of the leader latch {} failed", id, error);
      }
      listening = null;
    }
  }
}
