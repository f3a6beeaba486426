import java.io.File;
import java.io.IOException;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import ringfence.Lock;
import ringfence.LockLostException;
import ringfence.Ringfence;
import ringfence.RingfenceException;

/** A candidate of election.py, in Java. Its argument is the database's URL. */
final class Candidate {
  private static final Duration TTL = Duration.ofSeconds(3);
  private static final File FAILING = new File(System.getenv("FAILING"));

  private Candidate() {}

  public static void main(String[] arguments) throws InterruptedException {
    var ttl = Duration.ofSeconds(Long.parseLong(System.getenv("TERM_TTL_S")));
    try (var client = Ringfence.builder().build();
        var latch = client.election("boss").withTtl(ttl).latch("java")) {
      Runtime.getRuntime().addShutdownHook(new Thread(client::close));
      var scheduler = Executors.newSingleThreadScheduledExecutor();
      scheduler.scheduleWithFixedDelay(() -> callOnce(client), 0, 500, TimeUnit.MILLISECONDS);
      latch.start();
      while (true) {
        Lock term = latch.await();
        term.onLost(loss -> reportLoss(term, loss));
        try (var connection = DriverManager.getConnection(arguments[0]);
            var statement = connection.createStatement()) {
          connection.setAutoCommit(false);
          for (long before = micros(); term.isHeld(); before = micros()) {
            System.out.println("leads " + term.token() + " " + before + " " + micros());
            if (FAILING.exists()) {
              term.close();
              throw new IOException("the work failed");
            }
            term.fence(connection);
            statement.execute("INSERT INTO ledger (token) VALUES (" + term.token() + ")");
            connection.commit();
            Thread.sleep(20);
          }
        } catch (IOException | SQLException | LockLostException error) {
          System.out.println("failed: " + error.getMessage());
          Thread.sleep(100);
        }
      }
    }
  }

  private static void reportLoss(Lock term, LockLostException loss) {
    // A shutdown stops the work in the same way, but keeps the lease until the release.
    if (!loss.getMessage().contains("its client was closed")) {
      System.out.println("lost " + term.token());
    }
  }

  private static void callOnce(Ringfence client) {
    long period = Instant.now().getEpochSecond() / 2;
    try {
      boolean ran = client.once("period/" + period).withTtl(TTL).run(lock -> job(period, lock));
      System.out.println("done " + period + " " + ran + " " + micros());
    } catch (IOException | InterruptedException | RingfenceException error) {
      System.out.println("failed: " + error.getMessage());
    }
  }

  private static void job(long period, Lock lock) throws IOException, InterruptedException {
    for (int step = 0; step < 10; step++) {
      long before = micros();
      lock.check();
      System.out.println("runs " + period + " " + lock.token() + " " + before + " " + micros());
      if (FAILING.exists()) {
        throw new IOException("the job failed");
      }
      Thread.sleep(100);
    }
  }

  private static long micros() {
    return TimeUnit.MICROSECONDS.convert(Duration.between(Instant.EPOCH, Instant.now()));
  }
}
