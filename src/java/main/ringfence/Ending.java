package ringfence;

import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

/** The end of a client, route, session or lock. Unlike a future's, its listeners can leave. */
final class Ending {
  private final Set<Runnable> listeners = new HashSet<>();
  private volatile String cause;
  private boolean isTelling;

  boolean isOver() {
    return cause != null;
  }

  String cause() {
    return cause;
  }

  /**
   * Runs the listeners in this thread, and returns false if it had ended before. If a listener
   * fails, as on a full heap, the next call goes on with it.
   */
  boolean end(String why) {
    List<Runnable> waiting;
    boolean isFirst;
    synchronized (this) {
      isFirst = !isOver();
      if (!isFirst && (isTelling || listeners.isEmpty())) {
        return false;
      }
      waiting = List.copyOf(listeners);
      cause = isFirst ? why : cause;
      isTelling = true;
    }
    try {
      for (Runnable listener : waiting) {
        listener.run();
        remove(listener);
      }
    } finally {
      synchronized (this) {
        isTelling = false;
      }
    }
    return isFirst;
  }

  /** Adds a listener, which must not block. After the end, it runs at once. */
  void add(Runnable listener) {
    synchronized (this) {
      if (!isOver()) {
        listeners.add(listener);
        return;
      }
    }
    listener.run();
  }

  synchronized void remove(Runnable listener) {
    listeners.remove(listener);
  }

  /** Makes the future fail at the end. */
  <T> CompletableFuture<T> bind(CompletableFuture<T> future) {
    Runnable fail = () -> future.completeExceptionally(Failure.retry(cause));
    add(fail);
    future.whenComplete((value, error) -> remove(fail));
    return future;
  }
}
