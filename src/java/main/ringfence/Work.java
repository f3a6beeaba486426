package ringfence;

/**
 * Code that runs under a lock or a leadership. A loss interrupts its thread.
 *
 * @param <E> its checked exception
 */
@FunctionalInterface
public interface Work<E extends Exception> {
  /** Does the work. The lock is released only after this has returned. */
  void run(Lock lock) throws E, InterruptedException;
}
