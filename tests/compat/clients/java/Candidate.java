import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.TimeUnit;
import ringfence.Lock;
import ringfence.LockLostException;
import ringfence.Ringfence;

/** A candidate of election.py, in Java. Its argument is the database's URL. */
final class Candidate {
  private Candidate() {}

  public static void main(String[] arguments) throws InterruptedException {
    try (var client = Ringfence.builder().build();
        var latch = client.election("boss").withTtl(Duration.ofSeconds(3)).latch("java")) {
      latch.start();
      while (true) {
        Lock term = latch.await();
        try (var connection = DriverManager.getConnection(arguments[0]);
            var statement = connection.createStatement()) {
          connection.setAutoCommit(false);
          for (long before = micros(); term.isHeld(); before = micros()) {
            System.out.println("leads " + term.token() + " " + before + " " + micros());
            term.fence(connection);
            statement.execute("INSERT INTO ledger (token) VALUES (" + term.token() + ")");
            connection.commit();
            Thread.sleep(20);
          }
        } catch (SQLException | LockLostException error) {
          System.out.println("failed: " + error.getMessage());
          Thread.sleep(100);
        }
      }
    }
  }

  private static long micros() {
    return TimeUnit.MICROSECONDS.convert(Duration.between(Instant.EPOCH, Instant.now()));
  }
}
