//! SQL that makes PostgreSQL and MySQL refuse the writes of a lock's former owners.
//!
//! Install the table `ringfence_fences` and the routine `ringfence_fence` once per database. Then
//! call [`HeldLock::fence_with`] first in each transaction:
//!
//! ```no_run
//! # use ringfence_client::{HeldLock, WorkError, fence::Database};
//! # async fn ship(lock: HeldLock, mut database: tokio_postgres::Client) -> Result<(), WorkError> {
//! let tx = database.transaction().await?;
//! lock.fence_with(|sql| tx.batch_execute(sql), Database::Postgres).await?;
//! tx.execute("UPDATE orders SET state = 'shipped' WHERE id = 7", &[]).await?;
//! tx.commit().await?;
//! # Ok(()) }
//! ```
//!
//! The routine stores the highest token that it has seen for each lock name, and fails with
//! [`STALE_SQLSTATE`] for a lower token. The name's row stays locked until the transaction ends. So
//! once a transaction has committed, no transaction with a lower token for the same lock can
//! commit. If a transaction with a lower token keeps the row for five seconds, the routine ends
//! that transaction's connection.
//!
//! - Begin a transaction explicitly. With autocommit, the check protects nothing.
//! - Roll back if the check fails. MySQL doesn't abort the transaction by itself.
//! - Run no DDL in the transaction. DDL makes MySQL commit, which unlocks the row.
//! - Use only exclusive locks or elections. The owners of a shared lock have different tokens, so
//!   the routine would refuse owners that still hold the lock.

use std::time::Duration;

use crate::{
    api::{Claim, LockMode},
    call::Error,
    recipes::{HeldLock, LockGuard},
};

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
    digest constant bigint := hashtextextended(lock_name, 'ringfence_fences'::regclass::oid::bigint);
    upper_key constant int := (digest >> 32) & 2147483647;
    lower_key constant int := digest & 2147483647;
    patience constant text := current_setting('lock_timeout');
    deadline constant timestamptz := clock_timestamp() + nullif(patience, '0')::interval;
BEGIN
    LOOP
        PERFORM set_config('lock_timeout',
            greatest(1, least(5000, ceil(1000 * extract(epoch FROM deadline - clock_timestamp()))))::text, true);
        BEGIN
            -- The row stays locked until the transaction ends, so a successor can't commit meanwhile.
            INSERT INTO ringfence_fences AS fence (name, token) VALUES (lock_name, lock_token)
            ON CONFLICT (name) DO UPDATE SET token = greatest(fence.token, excluded.token)
            RETURNING fence.token INTO highest;
            EXIT;
        EXCEPTION WHEN lock_not_available THEN
            IF clock_timestamp() >= deadline THEN RAISE; END IF;
        END;
        BEGIN
            -- A transaction with a lower token has lost its lock, and must not hold up this one.
            PERFORM pg_terminate_backend(pid) FROM pg_locks
            WHERE locktype = 'advisory' AND objsubid = 2 AND pid <> pg_backend_pid()
                AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
            GROUP BY pid
            HAVING (max(objid::bigint) FILTER (WHERE classid = upper_key) << 31)
                + max(objid::bigint) FILTER (WHERE classid = lower_key) < lock_token;
        EXCEPTION WHEN insufficient_privilege THEN
            RAISE WARNING 'ringfence: waiting for a former holder of %: %', lock_name, SQLERRM;
        END;
    END LOOP;
    PERFORM set_config('lock_timeout', patience, true);
    IF highest > lock_token THEN
        RAISE EXCEPTION USING ERRCODE = 'RF001', MESSAGE = concat(
            'ringfence: stale token ', lock_token, ', the database has seen ', highest, ' for ', lock_name);
    END IF;
    -- Others can't read the uncommitted row, so these locks show them the token's two halves.
    PERFORM pg_try_advisory_xact_lock_shared(upper_key, least(lock_token >> 31, 2147483647)::int),
        pg_try_advisory_xact_lock_shared(lower_key, (lock_token & 2147483647)::int);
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
    "CREATE PROCEDURE IF NOT EXISTS ringfence_evict(lock_name VARBINARY(1024), lock_token BIGINT UNSIGNED)
READS SQL DATA SQL SECURITY DEFINER
COMMENT 'Ends the connection that has locked the row of this name with a lower token'
BEGIN
    DECLARE former BIGINT UNSIGNED;
    DECLARE tag VARBINARY(18) DEFAULT CONCAT(' ', LEFT(SHA2(lock_name, 256), 16), '=');
    SELECT MAX(threads.processlist_id) INTO former
    FROM performance_schema.data_locks AS locks
    JOIN information_schema.innodb_trx AS trx ON trx.trx_id = locks.engine_transaction_id
    JOIN performance_schema.threads AS threads ON threads.processlist_id = trx.trx_mysql_thread_id
    JOIN performance_schema.user_variables_by_thread AS tokens ON tokens.thread_id = threads.thread_id
    WHERE locks.object_schema = DATABASE() AND locks.object_name = 'ringfence_fences'
        AND locks.lock_status = 'GRANTED' AND locks.lock_mode IN ('X', 'X,REC_NOT_GAP')
        AND CAST(locks.lock_data AS BINARY) = CONCAT('0x', HEX(lock_name))
        AND threads.processlist_id <> CONNECTION_ID()
        AND tokens.variable_name = 'ringfence_tokens' AND LOCATE(tag, tokens.variable_value) > 0
        AND SUBSTRING(tokens.variable_value, LOCATE(tag, tokens.variable_value) + 18, 20) < LPAD(lock_token, 20, '0');
    IF former IS NOT NULL THEN KILL former; END IF;
END",
    "CREATE PROCEDURE IF NOT EXISTS ringfence_fence(lock_name VARBINARY(1024), lock_token BIGINT UNSIGNED)
MODIFIES SQL DATA SQL SECURITY INVOKER
BEGIN
    DECLARE highest BIGINT UNSIGNED;
    DECLARE message VARCHAR(128) CHARACTER SET utf8mb4;
    DECLARE patience, seconds_left BIGINT DEFAULT @@innodb_lock_wait_timeout;
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN SET innodb_lock_wait_timeout = patience; RESIGNAL; END;
    -- Others can't read the uncommitted row, so this variable shows them the last 64 tokens.
    SET @ringfence_tokens = LEFT(CONCAT(' ', LEFT(SHA2(lock_name, 256), 16), '=', LPAD(lock_token, 20, '0'),
        COALESCE(@ringfence_tokens, '')), 64 * 38);
    waiting: LOOP
        SET innodb_lock_wait_timeout = IF(@@innodb_rollback_on_timeout, seconds_left,
            LEAST(seconds_left, IF(seconds_left = patience, 5, 1)));
        SET seconds_left = seconds_left - @@innodb_lock_wait_timeout;
        BEGIN
            DECLARE EXIT HANDLER FOR 1205 IF seconds_left <= 0 THEN RESIGNAL; END IF;
            -- The row stays locked until the transaction ends, so a successor can't commit meanwhile.
            INSERT INTO ringfence_fences (name, token) VALUES (lock_name, lock_token)
            ON DUPLICATE KEY UPDATE token = GREATEST(token, lock_token);
            LEAVE waiting;
        END;
        BEGIN
            -- Without the rights or the tables for this, the transaction just goes on waiting.
            DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN END;
            CALL ringfence_evict(lock_name, lock_token);
        END;
    END LOOP;
    SET innodb_lock_wait_timeout = patience;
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

/// Sets a savepoint, which exists only until its transaction ends.
pub const MARK: &str = "SAVEPOINT ringfence_fenced";

/// Fails unless the transaction that ran [`MARK`] is still open.
pub const VERIFY: &str = "RELEASE SAVEPOINT ringfence_fenced";

/// Makes PostgreSQL stop a statement whose client is gone. Only some servers can do that.
const STOP_WITH_CLIENT: &str = "SELECT set_config('client_connection_check_interval', '1000', true) \
    WHERE current_setting('client_connection_check_interval', true) = '0' AND version() ~ 'linux'";

/// A kind of SQL server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Database {
    /// PostgreSQL.
    Postgres,
    /// MySQL or MariaDB.
    Mysql,
}

impl Database {
    /// Returns the statements that check the exclusive claims of a holder with this TTL. They have
    /// no parameters, because each driver has its own syntax for placeholders.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] if no claim is exclusive.
    pub fn checks(self, claims: &[Claim], ttl: Duration) -> Result<Vec<String>, Error> {
        let mut claims: Vec<_> = claims.iter().filter(|claim| claim.mode == LockMode::Exclusive).collect();
        if claims.is_empty() {
            let why = "the holders of a shared lock or a semaphore would refuse each other's tokens";
            let message = format!("a fenced transaction needs an exclusive lock or an election: {why}");
            return Err(Error::InvalidArgument { message });
        }
        // If all holders lock the rows in the same order, a former and a new one can't deadlock.
        claims.sort_by(|one, other| one.name.cmp(&other.name));
        let mut checks = Vec::new();
        if self == Self::Postgres {
            let ttl_ms = ttl.as_millis().min(i32::MAX as u128);
            checks.push(format!("SET LOCAL idle_in_transaction_session_timeout = {ttl_ms}"));
            checks.push(STOP_WITH_CLIENT.to_owned());
        }
        checks.extend(claims.into_iter().map(|claim| self.check(claim)));
        Ok(checks)
    }

    /// A name with unusual characters is written in hexadecimal, so no driver or database setting
    /// can misread it.
    fn check(self, Claim { name, token, .. }: &Claim) -> String {
        let is_plain = name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"/._- ".contains(byte));
        let hex = || name.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let name = match self {
            _ if is_plain => format!("'{}'", name.escape_ascii()),
            Self::Postgres => format!("convert_from(decode('{}', 'hex'), 'UTF8')", hex()),
            Self::Mysql => format!("X'{}'", hex()),
        };
        format!("{} ringfence_fence({name}, {token})", if self == Self::Postgres { "SELECT" } else { "CALL" })
    }
}

/// Why a fence failed. Roll the transaction back.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FenceError<E> {
    /// [`Error::NotHeld`] if the lock is lost or the database has seen a higher token, and
    /// [`Error::InvalidArgument`] if the lock isn't exclusive.
    #[error(transparent)]
    Lock(Error),
    /// The connection isn't in a working transaction.
    #[error("a fence needs an open transaction")]
    NoTransaction(#[source] E),
    /// Any other error of the driver.
    #[error("the fence's check failed")]
    Database(#[source] E),
    /// The database lacks the routine or its table.
    #[error("this database lacks ringfence_fence; install the output of `ringfence fence sql`")]
    NotInstalled(#[source] E),
}

impl HeldLock {
    /// Makes sure that the caller's transaction can't commit after one of a later holder. Call it
    /// first in the transaction.
    ///
    /// `execute` runs a batch of statements there, without preparing it, and must fail if any of
    /// them does. That is `batch_execute` in tokio-postgres, and `Executor::execute` in sqlx.
    ///
    /// # Errors
    /// See [`FenceError`].
    pub async fn fence_with<'a, T, E, F>(
        &'a self,
        execute: impl FnOnce(&'a str) -> F,
        database: Database,
    ) -> Result<(), FenceError<E>>
    where
        F: Future<Output = Result<T, E>>,
        E: std::error::Error + 'static,
    {
        let checks = database.checks(self.claims(), self.session().ttl()).map_err(FenceError::Lock)?;
        let batch = self.fences()[database as usize].get_or_init(|| match database {
            Database::Postgres => format!("{MARK}; {VERIFY}; {}", checks.join("; ")),
            // MySQL goes on after a failed check, so no driver may overlook it among later results.
            Database::Mysql => format!("{}; {MARK}; {VERIFY}", checks.join("; ")),
        });
        self.require_held().map_err(FenceError::Lock)?;
        execute(batch).await.map_err(|error| self.explain(error))?;
        // The check may have waited for a former holder's transaction.
        self.require_held().map_err(FenceError::Lock).inspect(|()| self.progress())
    }

    fn explain<E: std::error::Error + 'static>(&self, error: E) -> FenceError<E> {
        let says = |words| cause_with(&error, words).is_some();
        match cause_with(&error, STALE_MESSAGE) {
            Some(message) => FenceError::Lock(Error::NotHeld { token: self.token(), message }),
            None if says("SAVEPOINT") => FenceError::NoTransaction(error),
            None if says("ringfence_fence") && says(" exist") => FenceError::NotInstalled(error),
            None => FenceError::Database(error),
        }
    }
}

impl LockGuard {
    /// Like [`HeldLock::fence_with`], but `execute` runs one statement at a time. This future isn't
    /// `Send`, so it doesn't compile in a spawned task or a request's handler.
    ///
    /// # Errors
    /// See [`FenceError`].
    pub async fn fence<T, E: std::error::Error + 'static>(
        &self,
        mut execute: impl AsyncFnMut(String) -> Result<T, E>,
        database: Database,
    ) -> Result<(), FenceError<E>> {
        let lost = |message: String| FenceError::Lock(Error::NotHeld { token: self.token(), message });
        let require_held = || if self.is_valid() { Ok(()) } else { Err(lost("the lock was lost".to_owned())) };
        let checks = database.checks(self.claims(), self.session().ttl()).map_err(FenceError::Lock)?;
        require_held()?;
        execute(MARK.to_owned()).await.map_err(FenceError::NoTransaction)?;
        execute(VERIFY.to_owned()).await.map_err(FenceError::NoTransaction)?;
        for check in checks {
            execute(check)
                .await
                .map_err(|error| cause_with(&error, STALE_MESSAGE).map_or(FenceError::Database(error), lost))?;
        }
        // The check may have waited for a former holder's transaction.
        require_held().inspect(|()| self.progress())
    }
}

/// Finds the message with these words among an error's causes.
fn cause_with(error: &(dyn std::error::Error + 'static), words: &str) -> Option<String> {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).find(|message| message.contains(words))
}
