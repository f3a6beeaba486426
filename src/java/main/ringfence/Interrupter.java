package ringfence;

/**
 * Interrupts a {@link Work} at a loss, and takes that interrupt back when the work ends. A thread
 * has only one flag, which it shares with the program and with the locks around this one.
 */
final class Interrupter implements Runnable {
  private static final ThreadLocal<Interrupter> INNERMOST = new ThreadLocal<>();

  private final Lock lock;
  private final Thread thread = Thread.currentThread();
  private final Interrupter outer = INNERMOST.get();

  /** All interrupters of a thread share it, and synchronize on it. */
  private final InterruptSource source = outer == null ? new InterruptSource() : outer.source;

  private boolean isStopped;
  private boolean hasFired;
  private long foreignBefore;

  Interrupter(Lock lock) {
    this.lock = lock;
  }

  /** Returns the interrupter of the work that this thread runs, or null. */
  static Interrupter innermost() {
    return INNERMOST.get();
  }

  /** Whether the program has interrupted this work, which may have caught that. */
  boolean wasCancelled() {
    return source.countForeign() > foreignBefore;
  }

  /** Throws if the work must not begin, because its thread was told to stop. */
  void start() throws InterruptedException {
    INNERMOST.set(this);
    foreignBefore = source.countForeign();
    lock.ending.add(this);
    lock.check();
    for (Interrupter other = outer; other != null; other = other.outer) {
      other.run();
    }
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
  }

  /** Reads the clock, because after a pause the work may run before any timer. */
  @Override
  public void run() {
    if (lock.isLost()) {
      synchronized (source) {
        if (!isStopped && !hasFired) {
          hasFired = true;
          source.interrupt(thread);
        }
      }
    }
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
