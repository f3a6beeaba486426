package ringfence;

import java.time.Duration;
import java.util.Iterator;
import java.util.Optional;

/**
 * A stream of items that resumes by itself through any outage. One thread reads it, and any thread
 * may close it. It has no thread of its own.
 *
 * @param <T> the type of its items
 */
public interface Feed<T> extends Iterable<T>, AutoCloseable {
  /** Waits for the next item. Throws a {@link RingfenceException} once the feed is closed. */
  default T take() throws InterruptedException {
    return poll(Limit.FOREVER).orElseThrow();
  }

  /** Like {@link #take}, but returns nothing after this time. */
  Optional<T> poll(Duration wait) throws InterruptedException;

  /** The loop ends when the feed or its client closes, or at an interrupt, whose flag stays set. */
  @Override
  Iterator<T> iterator();

  @Override
  void close();
}
