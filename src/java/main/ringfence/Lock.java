package ringfence;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import ringfence.v1.Common.Claim;

/** A granted lock, or one term of a leader. It renews itself, and any thread may use it. */
public final class Lock implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(Lock.class);
  private static final String RELEASED = "the program has released it";
  private static final String HANDED_OVER = "its campaign was closed";

  /** Whether the client knows when the work ends, as it does with a {@link Work}. */
  enum Use {
    MANUAL,
    SCOPED
  }

  final Session session;
  final Claim claim;
  final Monitor.Bookmark watched;

  /** Tells the work to stop. At a clean stop the session lasts longer, for the last writes. */
  final Ending ending = new Ending();

  private final Ringfence client;
  private final Use use;
  private final Proclaimer proclaimer;
  private final Runnable onClientClose = this::clientCloses;
  private final AtomicBoolean isFinished = new AtomicBoolean();
  private final AtomicBoolean isClosed = new AtomicBoolean();
  private volatile boolean wasReleasedInTime;

  Lock(Ringfence client, Session session, Claim claim, Route.History history, Use use) {
    this.client = client;
    this.session = session;
    this.claim = claim;
    watched = new Monitor.Bookmark(history, claim.getToken() + 1);
    this.use = use;
    proclaimer = new Proclaimer(client, this);
    session.token = claim.getToken();
    session.ending.add(() -> ending.end(session.ending.cause()));
    session.ending.add(this::giveWayIfIdle);
    client.monitor(this);
    client.calls.open.add(onClientClose);
  }

  /** Returns the name of the lock or the election. */
  public String name() {
    return claim.getName().toStringUtf8();
  }

  /** Returns the fencing token, which is greater than that of every earlier holder. */
  public long token() {
    return claim.getToken();
  }

  /** Reads the clock and sends no request, so it is right just after a long pause of the JVM. */
  public boolean isHeld() {
    if (!session.isAlive()) {
      ending.end(session.ending.cause());
    }
    return !ending.isOver();
  }

  /**
   * Throws {@link LockLostException} with the reason unless {@link #isHeld}. It counts as {@link
   * #progress}.
   */
  public void check() {
    progress();
    if (!isHeld()) {
      throw loss();
    }
  }

  /**
   * Starts the time of {@link LockRequest#withMaxIdle} again. So do {@link #check} and a fence that
   * succeeds. The time in {@link #sleep}, {@link #proclaim} and the calls of {@link #kv} never
   * counts as idle. {@link #isHeld} is no progress, so other threads can observe the lock with it.
   */
  public void progress() {
    session.noteProgress(0);
  }

  /**
   * Pauses the work. Unlike {@link Thread#sleep}, this also ends at a clean stop.
   *
   * @throws LockLostException as soon as {@link #isHeld} turns false
   */
  public void sleep(Duration time) throws InterruptedException {
    Objects.requireNonNull(time, "time");
    check();
    session.noteProgress(1);
    try {
      Limit.of(time, ending).sleep();
    } finally {
      session.noteProgress(-1);
    }
    check();
  }

  /** Like {@link #sleep(Duration)}, without a limit. */
  public void sleep() throws InterruptedException {
    sleep(Limit.FOREVER);
  }

  /**
   * Changes the value that observers see for this term. It waits out an outage while the lease
   * lasts. Values take effect in the order of the calls, even if a call is interrupted.
   *
   * @throws LockLostException once the term is lost
   */
  public void proclaim(String value) throws InterruptedException {
    session.noteProgress(1);
    try {
      proclaimer.proclaim(value);
    } finally {
      session.noteProgress(-1);
    }
  }

  /** Calls the listener on another thread if the lock is lost, or has been. */
  public void onLost(Consumer<LockLostException> listener) {
    Objects.requireNonNull(listener, "listener");
    var isCalled = new AtomicBoolean();
    whenTold(
        () -> {
          if (isLost() && !isCalled.getAndSet(true)) {
            client.callbacks.execute(() -> listener.accept(loss()));
          }
        });
  }

  /**
   * Returns keys whose writes take effect only while the lock is held. Its calls wait out an outage
   * while the lease lasts. A write that is under way at a loss may have been done before it.
   */
  public Kv kv() {
    return new Kv(client, this);
  }

  /**
   * Makes sure that the connection's transaction can't commit after one of a later holder. Call it
   * first in each transaction. If it fails, it rolls back. The database needs the output of {@code
   * ringfence fence sql}. In MySQL, DDL ends the protection.
   *
   * @throws LockLostException if the lock is lost, or the database has seen a higher token
   */
  public void fence(Connection connection) throws SQLException {
    SqlFence.check(this, connection);
    progress();
  }

  /**
   * Releases the lock. In an outage it returns after the client's timeout, and the client keeps
   * trying. Further calls do nothing.
   *
   * @throws LockLostException if it was lost, so that the work may have overlapped with another's
   */
  @Override
  public void close() {
    LockLostException loss = release();
    if (loss != null) {
      throw loss;
    }
  }

  @Override
  public String toString() {
    return "Lock[name=" + name() + ", token=" + token() + ", held=" + isHeld() + "]";
  }

  LockLostException loss() {
    return new LockLostException(this, cause());
  }

  /** Says why the work must stop. A loss during a hand-over replaces the hand-over. */
  private String cause() {
    boolean isLostLate =
        HANDED_OVER.equals(ending.cause()) && !session.isAlive() && !wasReleasedInTime;
    return isLostLate ? session.ending.cause() : ending.cause();
  }

  /** Runs the listener when the work is told to stop, and again when the lease ends. */
  void whenTold(Runnable listener) {
    ending.add(listener);
    session.ending.add(listener);
  }

  /** Like {@link #check}, but passes during a clean stop, while the claim is still there. */
  void checkWritable() {
    if (!session.isAlive()) {
      check();
    }
  }

  boolean isLost() {
    return !isHeld() && !RELEASED.equals(cause()) && !HANDED_OVER.equals(cause());
  }

  /** Notes that the cluster no longer has the claim. */
  void revoke() {
    session.ending.end(Session.REVOKED);
  }

  /** Tells the work to stop, but keeps the claim and its fenced writes until {@link #release}. */
  void retire() {
    if (isHeld()) {
      ending.end(RELEASED);
    }
  }

  /** Like {@link #retire}, but a later loss still interrupts the work and counts as one. */
  void handOver() {
    if (isHeld()) {
      ending.end(HANDED_OVER);
    }
  }

  /** Like {@link #close}, but returns the loss, or null. */
  LockLostException release() {
    if (isClosed.getAndSet(true)) {
      return null;
    }
    CompletableFuture<Boolean> wasEmpty;
    try {
      retire();
      wasReleasedInTime = session.isAlive();
    } finally {
      wasEmpty = finish(true);
    }
    if (!Session.LEASE_OVER.equals(cause())
        && !Limit.of(client.calls.timeout).awaitUninterruptibly(wasEmpty)) {
      LOG.warn("the released lock {} may stay until its TTL: the cluster doesn't answer", name());
    }
    if (isLost()) {
      return loss();
    }
    return wasEmpty.getNow(false) ? new LockLostException(this, Session.REVOKED) : null;
  }

  /** Ends the lock's use of the client. */
  private CompletableFuture<Boolean> finish(boolean releases) {
    session.isAbandoned = true;
    var wasEmpty = CompletableFuture.completedFuture(false);
    if (!isFinished.getAndSet(true)) {
      try {
        client.calls.open.remove(onClientClose);
        if (releases) {
          wasEmpty = client.sessions.close(session);
        }
      } finally {
        client.leave();
      }
    }
    return wasEmpty;
  }

  /**
   * Idle work may hang, and never release the lock. So the client closes the session before that
   * can expire, and the lock's history names the cause.
   */
  private void giveWayIfIdle() {
    if (Session.IDLE.equals(session.ending.cause())) {
      client.calls.after(session.ttlNanos / 3, () -> finish(true));
      client.calls.after(0, () -> LOG.warn("the lock {} was lost: {}", name(), Session.IDLE));
    }
  }

  private void clientCloses() {
    ending.end("its client was closed");
    if (use == Use.MANUAL) {
      // The work may still run, and may never release the lock. Leave it to its TTL.
      session.isAbandoned = true;
      session.ending.add(() -> finish(false));
    }
  }

  /** Runs the work and releases. Returns a loss, with the work's exception attached, or null. */
  <E extends Exception> LockLostException run(Work<E> work) throws E, InterruptedException {
    var interrupter = new Interrupter(client.calls, this);
    try {
      interrupter.start();
      work.run(this);
      interrupter.stop(null);
      return release();
    } catch (Exception error) {
      boolean isOthersInterrupt = interrupter.stop(error);
      LockLostException loss = release();
      if (loss == null || isOthersInterrupt) {
        throw error;
      }
      loss.addSuppressed(error);
      return loss;
    } finally {
      interrupter.stop(null);
      release();
    }
  }
}
