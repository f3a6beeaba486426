package ringfence;

import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.spi.AbstractSelectableChannel;
import java.nio.channels.spi.AbstractSelector;
import java.util.Set;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Tells the library's interrupts of one thread from the program's. It is a selector because the JVM
 * reports each interrupt to a thread's selector, and to nothing else. The reports end when the work
 * blocks on an NIO channel; the flag is then the only evidence.
 */
final class InterruptSource extends AbstractSelector {
  private final Thread owner = Thread.currentThread();
  private volatile Thread sender;
  private volatile boolean hasForeign;
  private final AtomicLong foreignReports = new AtomicLong();

  /** The thread's flag may be set because of the library. */
  private boolean isSent;

  InterruptSource() {
    super(null);
  }

  /** Only the thread itself may call this and {@link #stopListening}. */
  synchronized void listen() {
    begin();
  }

  /** Counts the program's interrupts. Only the thread itself may call this. */
  long countForeign() {
    listen(); // The JVM wakes the thread before it reports, and this waits for the report.
    return foreignReports.get();
  }

  void stopListening() {
    end();
  }

  void interrupt(Thread thread) {
    if (!isSent && thread.isInterrupted()) {
      hasForeign = true;
    }
    isSent = true;
    sender = Thread.currentThread();
    thread.interrupt();
    sender = null;
  }

  /** Clears this thread's flag and returns true, unless the program has interrupted it too. */
  boolean takeBack(boolean hasThrown) {
    isSent = false;
    // A flag beside an InterruptedException is no second interrupt: most code restores the flag.
    Thread.interrupted();
    if (hasForeign && !hasThrown) {
      Thread.currentThread().interrupt();
    }
    return !hasForeign;
  }

  /** The JVM calls this in the thread that interrupts. */
  @Override
  public Selector wakeup() {
    // Newer JVMs also report it when the thread restores its own flag.
    if (Thread.currentThread() != sender && Thread.currentThread() != owner) {
      hasForeign = true;
      foreignReports.incrementAndGet();
    }
    return this;
  }

  @Override
  protected void implCloseSelector() {}

  @Override
  protected SelectionKey register(AbstractSelectableChannel channel, int ops, Object attachment) {
    throw new UnsupportedOperationException();
  }

  @Override
  public Set<SelectionKey> keys() {
    return Set.of();
  }

  @Override
  public Set<SelectionKey> selectedKeys() {
    return Set.of();
  }

  @Override
  public int selectNow() {
    return 0;
  }

  @Override
  public int select(long timeout) {
    return 0;
  }

  @Override
  public int select() {
    return 0;
  }
}
