//! SQL that makes PostgreSQL and MySQL refuse the writes of a lock's former owners.
//!
//! Install the table `ringfence_fences` and the routine `ringfence_fence` once per database. Then
//! call the routine first in each transaction, with the lock's name and token:
//!
//! ```text
//! let tx = database.transaction().await?;
//! tx.execute(fence::POSTGRES_CHECK, &[&"orders", &i64::try_from(guard.token())?]).await?;
//! tx.execute("UPDATE orders SET …", &[]).await?;
//! tx.commit().await?;
//! ```
//!
//! The routine stores the highest token that it has seen for each lock name, and fails with
//! [`STALE_SQLSTATE`] for a lower token. The name's row stays locked until the transaction ends. So
//! once a transaction has committed, no transaction with a lower token for the same lock can
//! commit.
//!
//! - Begin a transaction explicitly. With autocommit, the check protects nothing.
//! - Roll back if the check fails. MySQL doesn't abort the transaction by itself.
//! - Run no DDL in the transaction. DDL makes MySQL commit, which unlocks the row.
//! - Use only exclusive locks or elections. The owners of a shared lock have different tokens, so
//!   the routine would refuse owners that still hold the lock.

/// The SQLSTATE with which both databases refuse a stale token.
pub const STALE_SQLSTATE: &str = "RF001";

/// The start of the stale-token error's message, for drivers that don't report the SQLSTATE.
pub const STALE_MESSAGE: &str = "ringfence: stale token";

/// Checks a token in PostgreSQL. The parameters are the lock's name (`text`) and the token
/// (`bigint`).
pub const POSTGRES_CHECK: &str = "SELECT ringfence_fence($1, $2)";

/// Checks a token in MySQL or MariaDB. The parameters are the lock's name and the token.
pub const MYSQL_CHECK: &str = "CALL ringfence_fence(?, ?)";

/// The statements that install the table and the routine in PostgreSQL. Running them again keeps
/// the stored tokens.
pub const POSTGRES_INSTALL: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS ringfence_fences (
    name text PRIMARY KEY,
    token bigint NOT NULL
)",
    "CREATE OR REPLACE FUNCTION ringfence_fence(lock_name text, lock_token bigint) RETURNS void
LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
DECLARE
    highest bigint;
BEGIN
    -- The row stays locked until the transaction ends, so a successor can't commit meanwhile.
    INSERT INTO ringfence_fences AS fence (name, token) VALUES (lock_name, lock_token)
    ON CONFLICT (name) DO UPDATE SET token = greatest(fence.token, excluded.token)
    RETURNING fence.token INTO highest;
    IF highest > lock_token THEN
        RAISE EXCEPTION USING ERRCODE = 'RF001', MESSAGE = concat(
            'ringfence: stale token ', lock_token, ', the database has seen ', highest, ' for ', lock_name);
    END IF;
END
$$",
];

/// The statements that install the table and the routine in MySQL 8.0.29 or later, or in MariaDB.
/// Running them again keeps the stored tokens.
///
/// The routine is a procedure and not a function: if the binary log is enabled, only a superuser
/// may create a function that writes.
pub const MYSQL_INSTALL: &[&str] = &[
    "CREATE TABLE IF NOT EXISTS ringfence_fences (
    name VARBINARY(1024) PRIMARY KEY,
    token BIGINT UNSIGNED NOT NULL
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC",
    "CREATE PROCEDURE IF NOT EXISTS ringfence_fence(lock_name VARBINARY(1024), lock_token BIGINT UNSIGNED)
MODIFIES SQL DATA SQL SECURITY INVOKER
BEGIN
    DECLARE highest BIGINT UNSIGNED;
    DECLARE message VARCHAR(128) CHARACTER SET utf8mb4;
    -- The row stays locked until the transaction ends, so a successor can't commit meanwhile.
    INSERT INTO ringfence_fences (name, token) VALUES (lock_name, lock_token)
    ON DUPLICATE KEY UPDATE token = GREATEST(token, lock_token);
    -- A plain SELECT could read the transaction's older snapshot.
    SELECT token INTO highest FROM ringfence_fences WHERE name = lock_name FOR UPDATE;
    IF highest > lock_token THEN
        SET message = LEFT(CONCAT('ringfence: stale token ', lock_token, ', the database has seen ', highest,
            ' for ', CONVERT(lock_name USING utf8mb4)), 128);
        SIGNAL SQLSTATE 'RF001' SET MESSAGE_TEXT = message;
    END IF;
END",
];

/// [`POSTGRES_INSTALL`] as a script for `psql`.
pub fn postgres_script() -> String {
    format!("{};\n", POSTGRES_INSTALL.join(";\n\n"))
}

/// [`MYSQL_INSTALL`] as a script for the `mysql` command.
pub fn mysql_script() -> String {
    format!("DELIMITER //\n\n{}//\n\nDELIMITER ;\n", MYSQL_INSTALL.join("//\n\n"))
}
