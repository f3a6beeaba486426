//! The SQL of a fenced transaction, and the meaning of the database's errors. The packages run the
//! statements on the program's connection.
//!
//! The statements have no parameters, because each driver has its own syntax for placeholders.

use ringfence_client::{Claim, LockMode, fence::STALE_MESSAGE};

use crate::{
    arguments::Arguments,
    failure::{Failure, Result},
    hold::Hold,
    value::Value,
};

/// Sets a savepoint, which exists only until its transaction ends. The package releases the
/// savepoint just before `COMMIT`. If the release succeeds, the transaction that checked the token
/// is still open.
const MARK: &str = "SAVEPOINT ringfence_fenced";
const VERIFY: &str = "RELEASE SAVEPOINT ringfence_fenced";

/// The error codes for a missing routine or table: PostgreSQL's SQLSTATEs, and MySQL's error
/// numbers.
const MISSING: &[&str] = &["42883", "42P01", "1305", "1146"];
/// The error codes for a missing savepoint or transaction.
const NO_SAVEPOINT: &[&str] = &["3B001", "25P01", "1305"];
/// The error codes for a statement that isn't allowed inside a transaction, or that runs inside a
/// failed transaction.
const IN_TRANSACTION: &[&str] = &["25001", "25P02", "1568"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Database {
    Postgres,
    Mysql,
}

impl Database {
    /// Takes the argument `database`. Also accepts the names that Django and SQLAlchemy use.
    fn take(arguments: &mut Arguments) -> Result<Self> {
        match arguments.text("database")?.trim().to_ascii_lowercase().as_str() {
            "postgres" | "postgresql" => Ok(Self::Postgres),
            "mysql" | "mariadb" => Ok(Self::Mysql),
            other => Err(Failure::invalid(format!("`database` must be \"postgres\" or \"mysql\", not {other:?}"))),
        }
    }

    fn name(self) -> &'static str {
        if self == Self::Postgres { "postgres" } else { "mysql" }
    }

    /// Returns the statement that checks a claim's token. A name with unusual characters is written
    /// in hexadecimal, so no driver or database setting can misread it.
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

/// Returns the statements to run after `BEGIN`, and the statement to run just before `COMMIT`.
pub fn statements(mut arguments: Arguments) -> Result<Value> {
    let hold = arguments.target()?.require::<Hold>()?;
    let database = Database::take(&mut arguments)?;
    let mut claims: Vec<_> = hold.claims.iter().filter(|claim| claim.mode == LockMode::Exclusive).collect();
    if claims.is_empty() {
        let why = "the holders of a shared lock or a semaphore would refuse each other's tokens";
        return Err(Failure::invalid(format!("a fenced transaction needs an exclusive lock or an election: {why}")));
    }
    hold.check()?;
    // Check the lock names in sorted order. A former holder's transaction may still have rows
    // locked. If all holders lock the rows in the same order, the former and the new holder can't
    // deadlock.
    claims.sort_by(|one, other| one.name.cmp(&other.name));
    let mut checks = Vec::new();
    if database == Database::Postgres {
        let ttl_ms = hold.session()?.ttl().as_millis().min(i32::MAX as u128);
        checks.push(format!("SET LOCAL idle_in_transaction_session_timeout = {ttl_ms}"));
    }
    checks.extend(claims.into_iter().map(|claim| database.check(claim)));
    Ok(Value::map([
        ("database", database.name().into()),
        ("checks", checks.into()),
        ("mark", MARK.into()),
        ("verify", VERIFY.into()),
    ]))
}

/// Translates the database error that occurred in `step` into a Ringfence error, and fails with
/// that error. Returns null instead if the package should raise the driver's original error.
///
/// `codes` holds the database error's SQLSTATEs and numbers, separated by spaces.
pub fn explain(mut arguments: Arguments) -> Result<Value> {
    let database = Database::take(&mut arguments)?.name();
    let (step, codes, message) = (arguments.text("step")?, arguments.text("codes")?, arguments.text("message")?);
    let is_among = |known: &[&str]| codes.split(' ').any(|code| known.contains(&code));
    let stale = message.find(STALE_MESSAGE).and_then(|start| message[start..].lines().next());
    Err(match (step.as_str(), stale) {
        ("check", Some(stale)) => Failure::new(
            "LockLostError",
            "stale_token",
            format!(
                "the database has refused the transaction ({stale}). The lock has had a later holder; \
                 or the cluster is new, and an operator must advance its revision past that token"
            ),
        ),
        ("check", _) if is_among(MISSING) => Failure::new(
            "RingfenceError",
            "fence_missing",
            format!("this database lacks ringfence_fence; install the output of `ringfence fence sql {database}`"),
        ),
        ("idle", _) if is_among(IN_TRANSACTION) => Failure::invalid(
            "the connection is already in a transaction; commit or roll it back first, \
             because a fenced transaction must begin with the check of its token",
        ),
        ("begin", _) if is_among(NO_SAVEPOINT) => {
            Failure::invalid("this connection can't begin a transaction; turn its AUTOCOMMIT isolation level off")
        }
        ("verify", _) if is_among(NO_SAVEPOINT) => Failure::new(
            "RingfenceError",
            "fence_ended",
            "the fenced transaction ended before its work did, so later statements weren't fenced; \
             don't commit, roll back, run DDL or ignore a deadlock inside it",
        ),
        _ => return Ok(Value::Null),
    })
}
