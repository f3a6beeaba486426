package ringfence;

import java.util.function.Predicate;

/**
 * Notes for a lock's history that its work has failed. It notes no success, because a busy lock
 * would push the successes of {@link Once} out of that history.
 */
final class Judge {
  private Judge() {}

  /** Runs work that has an end of its own. A stop cuts it short, even if it then returns. */
  static <E extends Exception> void runJob(Lock lock, Work<E> job) throws E, InterruptedException {
    run(lock, job, thrown -> thrown != null || Interrupter.innermost().wasToldToStop());
  }

  /** Runs a leader's work, which lasts until it is told to stop, and may pass that notice on. */
  static <E extends Exception> void runTerm(Lock term, Work<E> work, Predicate<Exception> isNotice)
      throws E, InterruptedException {
    run(term, work, thrown -> thrown != null && !isNotice.test(thrown));
  }

  /** The test gets the work's exception, or null. An {@link Error} is always a failure. */
  private static <E extends Exception> void run(
      Lock lock, Work<E> work, Predicate<Exception> isFailure) throws E, InterruptedException {
    boolean hasFailed = true;
    try {
      work.run(lock);
      hasFailed = isFailure.test(null);
    } catch (Exception thrown) {
      hasFailed = isFailure.test(thrown);
      throw thrown;
    } finally {
      if (hasFailed) {
        lock.session.hasSucceeded = false;
      }
    }
  }
}
