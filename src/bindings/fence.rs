//! The SQL of a fenced transaction, and the meaning of the database's errors. The packages run the
//! statements on the program's connection.

use ringfence_client::fence::{Database, MARK, STALE_MESSAGE, VERIFY};

use crate::{
    arguments::Arguments,
    failure::{Failure, Result},
    hold::Hold,
    value::Value,
};

/// The error codes for a missing routine or table: PostgreSQL's SQLSTATEs, and MySQL's error
/// numbers.
const MISSING: &[&str] = &["42883", "42P01", "1305", "1146"];
/// The error codes for a missing savepoint or transaction.
const NO_SAVEPOINT: &[&str] = &["3B001", "25P01", "1305"];
/// The error codes for a statement that isn't allowed inside a transaction, or that runs inside a
/// failed transaction.
const IN_TRANSACTION: &[&str] = &["25001", "25P02", "1568"];

/// Takes the argument `database`, and returns it with its usual name. Also accepts the names that
/// ORMs use.
fn database(arguments: &mut Arguments) -> Result<(Database, &'static str)> {
    match arguments.text("database")?.trim().to_ascii_lowercase().as_str() {
        "postgres" | "postgresql" | "pg" => Ok((Database::Postgres, "postgres")),
        "mysql" | "mysql2" | "mariadb" => Ok((Database::Mysql, "mysql")),
        other => Err(Failure::invalid(format!("`database` must be \"postgres\" or \"mysql\", not {other:?}"))),
    }
}

/// Returns the statements to run after `BEGIN`, and the statement to run just before `COMMIT`.
pub fn statements(mut arguments: Arguments) -> Result<Value> {
    let hold = arguments.target()?.require::<Hold>()?;
    let (database, name) = database(&mut arguments)?;
    hold.check()?;
    let checks = database.checks(&hold.claims, hold.session()?.ttl())?;
    Ok(Value::map([
        ("database", name.into()),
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
    let (_, database) = database(&mut arguments)?;
    let (step, codes, message) = (arguments.text("step")?, arguments.text("codes")?, arguments.text("message")?);
    let is_among = |known: &[&str]| codes.split(' ').any(|code| known.contains(&code));
    let stale = message.find(STALE_MESSAGE).and_then(|start| message[start..].lines().next());
    Err(match (step.as_str(), stale) {
        ("check", Some(stale)) => Failure::new(
            "LockLostError",
            "stale_token",
            format!(
                "the database has refused the transaction ({stale}). The lock has had a later holder; \
                 or the cluster is new, so advance its revision past that token, or in development \
                 empty the table ringfence_fences"
            ),
        ),
        ("check", _) if is_among(MISSING) => Failure::new(
            "RingfenceError",
            "fence_missing",
            format!("this database lacks ringfence_fence; install the output of `ringfence fence sql {database}`"),
        ),
        ("idle", _) if is_among(IN_TRANSACTION) => Failure::invalid(
            "the connection is already in a transaction; call `fence` inside that one, \
             or end it before `fenced`",
        ),
        ("join", _) if is_among(NO_SAVEPOINT) => Failure::invalid(
            "`fence` needs an open transaction, and its statements ran outside one; \
             begin a transaction, and run them on its connection",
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
