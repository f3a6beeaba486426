package ringfence;

import java.util.concurrent.Future;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Interrupts a {@link Work} at a loss, and takes that interrupt back when the work ends. A thread
 * has only one flag, which it shares with the program and with the locks around this one.
 */
final class Interrupter implements Runnable {
  private static final Logger LOG = LoggerFactory.getLogger(Interrupter.class);
  private static final ThreadLocal<Interrupter> INNERMOST = new ThreadLocal<>();

  private final Calls calls;
  private final Lock lock;
  private final Thread thread = Thread.currentThread();
  private final Interrupter outer = INNERMOST.get();

  /** All interrupters of a thread share it, and synchronize on it. */
  private final InterruptSource source = outer == null ? new InterruptSource() : outer.source;

  private boolean isStopped;
  private boolean hasFired;
  private long foreignBefore;
  private Future<?> reminder;

  Interrupter(Calls calls, Lock lock) {
    this.calls = calls;
    this.lock = lock;
  }

  /** Returns the interrupter of the work that this thread runs, or null. */
  static Interrupter innermost() {
    return INNERMOST.get();
  }

  /** Whether this thread runs work under the client's lock of this name. */
  static boolean isUnder(Calls calls, String name) {
    for (Interrupter one = INNERMOST.get(); one != null; one = one.outer) {
      if (one.calls == calls && one.lock.name().equals(name) && one.lock.isHeld()) {
        return true;
      }
    }
    return false;
  }

  /** Whether the program has interrupted this work, which may have caught that. */
  boolean wasCancelled() {
    return source.countForeign() > foreignBefore;
  }

  /** Throws if the work must not begin, because its thread was told to stop. */
  void start() throws InterruptedException {
    INNERMOST.set(this);
    foreignBefore = source.countForeign();
    lock.whenTold(this);
    check();
  }

  /** Throws if the work was told to stop, even if it has swallowed that interrupt. */
  void check() throws InterruptedException {
    lock.check();
    boolean isOuterLost = isOuterLost();
    for (Interrupter other = outer; other != null; other = other.outer) {
      other.run();
    }
    if (Thread.interrupted() || isOuterLost || wasCancelled()) {
      throw new InterruptedException();
    }
  }

  /** Whether {@link #check} would throw. It changes nothing. */
  boolean wasToldToStop() {
    return !lock.isHeld() || thread.isInterrupted() || isOuterLost() || wasCancelled();
  }

  private boolean isOuterLost() {
    return outer != null && (outer.lock.isLost() || outer.isOuterLost());
  }

  /** Reads the clock, because after a pause the work may run before any timer. */
  @Override
  public void run() {
    if (lock.isLost()) {
      synchronized (source) {
        if (!isStopped && !hasFired) {
          hasFired = true;
          source.interrupt(thread);
          reminder = calls.after(lock.session.ttlNanos, () -> calls.spawn(this::warnOfLateWork));
        }
      }
    }
  }

  /** A second interrupt could break a clean-up, which looks like work that swallowed the first. */
  private void warnOfLateWork() {
    var place = new Throwable("the thread " + thread.getName() + " is here");
    place.setStackTrace(thread.getStackTrace());
    LOG.warn("work still runs one TTL after it lost {}; check isHeld()", lock.name(), place);
  }

  /** Takes the work's exception or null. Returns whether it is somebody else's interrupt. */
  boolean stop(Exception error) {
    if (isStopped) {
      return false;
    }
    boolean isInterrupt = error instanceof InterruptedException;
    boolean isOwn;
    synchronized (source) {
      isStopped = true;
      if (reminder != null) {
        reminder.cancel(false);
      }
      source.stopListening();
      isOwn = hasFired && source.takeBack(isInterrupt);
    }
    if (outer == null) {
      INNERMOST.remove();
    } else {
      INNERMOST.set(outer);
      source.listen();
    }
    // The work, or the lines above, may have used up the interrupt of an outer lock.
    for (Interrupter other = outer; other != null; other = other.outer) {
      other.run();
      synchronized (source) {
        if (other.hasFired && (isOwn || !isInterrupt)) {
          source.interrupt(thread);
        }
      }
    }
    return isInterrupt && !isOwn;
  }
}
