package ringfence;

import java.time.Duration;
import java.util.Arrays;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Predicate;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import ringfence.RingfenceException.Kind;

/** A candidate whose work one thread runs, while other threads may observe it or close it. */
public final class Campaign implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(Campaign.class);

  /** What a candidate does. A health check should fail for the last two. */
  public enum State {
    /** No work runs: the candidate waits for its turn, or for an outage to end. */
    WAITING,
    /** The work runs, and its term is held. */
    LEADING,
    /** The work was told to stop, and still runs. */
    STOPPING,
    /** The work has outlived its term by a TTL, which holds up the campaign. */
    HUNG,
    /** The campaign is over. */
    ENDED
  }

  private final Calls calls;
  private final Claimant claimant;

  /** Null unless the campaign keeps going. */
  private final Predicate<? super Exception> keepsGoing;

  private final Pauses pauses = new Pauses();
  private final Ending closing = new Ending();
  private final AtomicReference<Thread> runner = new AtomicReference<>();
  private final CompletableFuture<Void> ended = new CompletableFuture<>();
  private volatile Turn working;
  private volatile Exception lastError;

  /** The session of the lock whose loss ended the last term, or 0. */
  private long lastLost;

  Campaign(Calls calls, Claimant claimant, Predicate<? super Exception> keepsGoing) {
    this.calls = calls;
    this.claimant = claimant;
    this.keepsGoing = keepsGoing;
  }

  /**
   * Campaigns as {@link Election#lead} does, and also returns after {@link #close}. If the work
   * then fails, as in its last save, or loses its term, this method throws that. It runs only once.
   */
  public <E extends Exception> void run(Work<E> work) throws E, InterruptedException {
    begin(Thread.currentThread(), work);
    campaign(work);
  }

  /**
   * Like {@link #run}, but in a daemon thread. An exception that ends the campaign reaches that
   * thread's handler for uncaught exceptions, unless it only reports a stop. Returns this.
   */
  public Campaign start(Work<?> work) {
    Runnable job =
        () -> {
          try {
            campaign(work);
          } catch (Exception error) {
            // No caller waits for the exception, and SLF4J may have no provider.
            if (!isStop(error)) {
              Thread own = Thread.currentThread();
              own.getUncaughtExceptionHandler().uncaughtException(own, error);
            }
          }
        };
    Thread thread = Calls.daemon("campaign", job);
    begin(thread, work);
    thread.start();
    return this;
  }

  private void begin(Thread thread, Work<?> work) {
    Objects.requireNonNull(work, "work");
    if (!runner.compareAndSet(null, thread)) {
      throw new IllegalStateException("the campaign has run before");
    }
  }

  private <E extends Exception> void campaign(Work<E> work) throws E, InterruptedException {
    try {
      Limit limit = Limit.until(closing, calls.open);
      for (Lock term = win(limit); term != null; term = win(limit)) {
        var turn = new Turn(term);
        if (!serve(turn, work)) {
          break;
        }
        boolean hasFailed = turn.loss == null && turn.error != null;
        limit.atMost(pauses.after(turn.length, hasFailed)).sleep();
      }
      String cause = closing.isOver() ? "it was closed" : "its work has returned";
      LOG.info("the campaign for {} has ended: {}", claimant.name(), cause);
    } catch (Exception | Error thrown) {
      lastError = asException(thrown);
      logEnd(thrown);
      throw thrown;
    } finally {
      ended.complete(null);
    }
  }

  /** Whether the program has ended the campaign, and its work hasn't failed meanwhile. */
  private static boolean isStop(Throwable cause) {
    boolean isClosed =
        cause instanceof RingfenceException own
            && own.kind() == Kind.CLOSED
            && own.getCause() == null;
    return isClosed || isOwnInterrupt(cause);
  }

  private void logEnd(Throwable cause) {
    if (isStop(cause)) {
      LOG.info("the campaign for {} has ended: {}", claimant.name(), cause.toString());
    } else {
      LOG.error("the campaign for {} has ended: {}", claimant.name(), cause.toString(), cause);
    }
  }

  private static Exception asException(Throwable thrown) {
    return thrown instanceof Exception exception ? exception : new ExecutionException(thrown);
  }

  /** Reads the clock and sends no request, so it is right just after a long pause of the JVM. */
  public State state() {
    Turn turn = working;
    if (turn == null) {
      return ended.isDone() ? State.ENDED : State.WAITING;
    } else if (turn.term.isHeld()) {
      return State.LEADING;
    }
    Session.Moment leaseEnd = turn.leaseEnd;
    boolean isHung = leaseEnd != null && leaseEnd.nanosAgo() >= turn.term.session.ttlNanos;
    return isHung ? State.HUNG : State.STOPPING;
  }

  /**
   * Returns the outage or the refusal that keeps the candidate from leading, or else the latest
   * error that ended a term or the campaign. That error stays while the candidate leads again. An
   * {@link Error} of the work is the cause of an {@link ExecutionException}.
   */
  public Optional<Exception> lastError() {
    Turn turn = working;
    if (turn != null && turn.term.isLost()) {
      return Optional.of(turn.term.loss());
    }
    Exception obstacle = state() == State.WAITING ? claimant.obstacle() : null;
    return Optional.ofNullable(obstacle == null ? lastError : obstacle);
  }

  /**
   * Leaves the election without interrupting the work. The term's {@link Lock#isHeld} turns false,
   * but its lease, fences and writes last until the work returns, so the work can finish a batch
   * and save. This method waits for that, however long it takes.
   */
  @Override
  public void close() {
    closing.end("the campaign is closed");
    Thread thread = runner.get();
    if (thread != null && thread != Thread.currentThread()) {
      ended.join();
    }
  }

  /** Waits for a term. Returns null if the campaign is closed first. */
  private Lock win(Limit limit) throws InterruptedException {
    try {
      return closing.isOver() ? null : claimant.campaign(limit, Lock.Use.SCOPED);
    } catch (RingfenceException error) {
      if (closing.isOver()) {
        return null;
      }
      throw error;
    }
  }

  /** Runs the work and resigns. Returns whether the campaign goes on. */
  private <E extends Exception> boolean serve(Turn turn, Work<E> work)
      throws E, InterruptedException {
    Runnable handOver = turn.term::handOver;
    closing.add(handOver);
    try {
      turn.loss = turn.term.<E>run(term -> turn.run(work));
    } catch (Exception | Error thrown) {
      Exception error = asException(thrown);
      if (closing.isOver() && turn.isStopNotice(error)) {
        return false;
      } else if (closing.isOver()) {
        // The JVM may exit as soon as close() returns, before the caller can report this.
        LOG.warn("the leader of {} failed while it stopped", turn.term.name(), thrown);
        throw thrown;
      } else if (turn.wasCancelled || isOwnInterrupt(error) || !goesOnAfter(error)) {
        throw thrown;
      }
      report(turn, error);
      return true;
    } finally {
      closing.remove(handOver);
    }
    lastLost = 0;
    return goesOnAfterTerm(turn);
  }

  /** Handles a term that was lost, or whose work has returned. */
  private boolean goesOnAfterTerm(Turn turn) {
    if (turn.loss == null) {
      if (!closing.isOver() && turn.length.compareTo(Pauses.SHORT_TERM) < 0) {
        LOG.warn(
            "the work of the leader of {} returned at once, so the candidate resigned;"
                + " keep it running for as long as it should lead",
            turn.term.name());
      }
      return keepsGoing != null && !closing.isOver();
    }
    if (calls.open.isOver()) {
      Exception failure = turn.isStopNotice(turn.error) ? null : turn.error;
      if (failure != null) {
        LOG.warn("the leader of {} failed while it stopped", turn.term.name(), failure);
      }
      throw new RingfenceException(Kind.CLOSED, "", calls.open.cause(), failure);
    }
    report(turn, turn.loss);
    if (closing.isOver()) {
      throw turn.loss;
    }
    return true;
  }

  private void report(Turn turn, Exception error) {
    lastError = error;
    LOG.warn("a term of leadership of {} ended", turn.term.name(), error);
  }

  private boolean goesOnAfter(Exception error) {
    Throwable cause = error;
    while (cause instanceof ExecutionException || cause instanceof CompletionException) {
      cause = cause.getCause();
    }
    long lostBefore = lastLost;
    lastLost = cause instanceof LockLostException loss ? loss.session : 0;
    // No new term brings back a lock that was taken outside the campaign.
    boolean isRepeated = lastLost != 0 && lastLost == lostBefore;
    return isSetback(cause) && !isRepeated || keepsGoing != null && keepsGoing.test(error);
  }

  /** Whether the error is the client's own, and a later term may not have it. */
  private static boolean isSetback(Throwable error) {
    return error instanceof RingfenceException own
        && (own.isStaleLogin()
            || List.of(Kind.UNAVAILABLE, Kind.UNKNOWN_OUTCOME, Kind.LOCK_LOST)
                .contains(own.kind()));
  }

  /**
   * Whether the error reports an interrupt of the campaign's own thread, which a library may have
   * wrapped. After the work has used an NIO channel, the exception is the only evidence of that.
   */
  private static boolean isOwnInterrupt(Throwable error) {
    Set<Throwable> seen = Collections.newSetFromMap(new IdentityHashMap<>());
    for (Throwable cause = error; cause != null && seen.add(cause); cause = cause.getCause()) {
      if (cause instanceof ExecutionException || cause instanceof CompletionException) {
        return false; // Their causes come from other tasks.
      } else if (cause instanceof InterruptedException && comesFromCampaign(cause)) {
        return true;
      }
    }
    return false;
  }

  private static boolean comesFromCampaign(Throwable error) {
    return Arrays.stream(error.getStackTrace())
        .anyMatch(frame -> frame.getClassName().equals(Campaign.class.getName()));
  }

  /** One term, and how its work ended. */
  private final class Turn {
    final Lock term;
    volatile Session.Moment leaseEnd;
    Duration length = Duration.ZERO;
    Exception error;
    LockLostException loss;

    /** The program has interrupted the work. A failed clean-up may hide that. */
    boolean wasCancelled;

    Turn(Lock term) {
      this.term = term;
      term.session.ending.add(() -> leaseEnd = Session.Moment.now());
    }

    <E extends Exception> void run(Work<E> work) throws E, InterruptedException {
      LOG.info("the candidate leads {} with token {}", term.name(), term.token());
      long begun = System.nanoTime();
      working = this;
      try {
        Judge.runTerm(term, work, thrown -> isStopNotice(thrown) || isOwnInterrupt(thrown));
      } catch (Exception | Error thrown) {
        error = asException(thrown);
        wasCancelled = Interrupter.innermost().wasCancelled();
        throw thrown;
      } finally {
        working = null;
        length = Duration.ofNanos(System.nanoTime() - begun);
        if (term.session.isAlive()) {
          LOG.info("the leader of {} resigns", term.name());
        }
      }
    }

    /** Whether the exception only passes on that the work was told to stop. */
    boolean isStopNotice(Exception thrown) {
      if (thrown instanceof LockLostException notice && notice.session == term.session.id) {
        return notice.isCleanStop;
      }
      return calls.open.isOver()
          && (isOwnInterrupt(thrown)
              || thrown instanceof RingfenceException own && own.kind() == Kind.CLOSED);
    }
  }
}
