package locking;

import java.time.Duration;
import java.time.Instant;
import jobs.Steps;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;

/** Calls the manual's provider as ShedLock does. Its argument is "owner" or "rival". */
public final class Scheduled {
  private Scheduled() {}

  /** Runs until it is killed. */
  public static void main(String[] arguments) throws InterruptedException {
    var executor = new DefaultLockingTaskExecutor(new RingfenceLockProvider());
    Runnable job = arguments[0].equals("owner") ? Scheduled::fail : () -> Steps.record("rival");
    while (true) {
      var lock = new LockConfiguration(Instant.now(), "job", Duration.ofHours(1), Duration.ZERO);
      try {
        executor.executeWithLock(job, lock);
        System.out.println("tried");
      } catch (ArithmeticException own) {
        System.out.println("the job's own error");
        Thread.sleep(Long.MAX_VALUE);
      } catch (RuntimeException other) {
        System.out.println("another error: " + other);
      }
      Thread.sleep(200);
    }
  }

  private static void fail() {
    Steps.work();
    throw new ArithmeticException();
  }
}
