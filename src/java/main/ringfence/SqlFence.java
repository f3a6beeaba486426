package ringfence;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.Set;
import ringfence.v1.Common.LockMode;

/** Checks a lock's token inside the program's own transaction. */
final class SqlFence {
  private static final String STALE = "RF001";

  /** PostgreSQL's SQLSTATEs and MySQL's error numbers for a missing routine or table. */
  private static final Set<String> MISSING = Set.of("42883", "42P01", "1305", "1146");

  private SqlFence() {}

  static void check(Lock lock, Connection connection) throws SQLException {
    Settings.require(
        !connection.getAutoCommit(),
        "a fence needs a transaction; call setAutoCommit(false) first");
    try {
      Settings.require(
          lock.claim.getMode() == LockMode.LOCK_MODE_EXCLUSIVE,
          "a fence needs an exclusive lock, because shared holders would refuse each other");
      lock.checkWritable();
      execute(lock, connection);
      // The statement may have waited for a former holder's transaction.
      lock.checkWritable();
    } catch (SQLException | RuntimeException error) {
      try {
        connection.rollback();
      } catch (SQLException broken) {
        error.addSuppressed(broken);
      }
      throw error;
    }
  }

  private static void execute(Lock lock, Connection connection) throws SQLException {
    String product = connection.getMetaData().getDatabaseProductName();
    long ttlMillis = Math.min(lock.session.ttlNanos / 1_000_000, Integer.MAX_VALUE);
    // PostgreSQL's timeout keeps a paused holder from blocking its successor on the fence's row.
    String sql =
        switch (product) {
          case "PostgreSQL" ->
              "SELECT set_config('idle_in_transaction_session_timeout', '"
                  + ttlMillis
                  + "', true), ringfence_fence(?, ?)";
          case "MySQL", "MariaDB" -> "CALL ringfence_fence(?, ?)";
          default ->
              throw new IllegalArgumentException(
                  "a fence needs PostgreSQL or MySQL, not " + product);
        };
    try (var statement = connection.prepareStatement(sql)) {
      statement.setString(1, lock.name());
      statement.setLong(2, lock.token());
      statement.execute();
    } catch (SQLException error) {
      String state = String.valueOf(error.getSQLState());
      if (state.equals(STALE)) {
        lock.session.ending.end(error.getMessage());
      } else if (MISSING.contains(state)
          || MISSING.contains(String.valueOf(error.getErrorCode()))) {
        throw new SQLException(
            "install the output of `ringfence fence sql`: " + error.getMessage(), state, error);
      } else {
        throw error;
      }
    }
  }
}
