//! Logs why a client was refused, since the protocol can only send an error code.
//!
//! Clients retry many times a second. So the log lines are rate-limited. Each cause has its own
//! limit, so that a frequent cause can't hide the other causes.

use std::{
    fmt::Display,
    mem::{Discriminant, discriminant},
    net::SocketAddr,
    time::Duration,
};

use parking_lot::Mutex;
use ringfence_service::ServiceError;
use tokio::time::Instant;

use crate::refusals::{Limit, Refused, setting_of};

/// Maximum number of log lines for one cause in a [`WINDOW`].
const LINES_MAX: u64 = 10;
const WINDOW: Duration = Duration::from_secs(10);

#[derive(PartialEq)]
enum Cause {
    Closing,
    Login,
    Limit(Discriminant<Limit>),
    Write(Option<&'static str>),
}

struct Budget {
    cause: Cause,
    since: Instant,
    lines: u64,
    skipped: u64,
}

#[derive(Default)]
pub struct Log(Mutex<Vec<Budget>>);

impl Log {
    pub fn closing(&self, client: SocketAddr, why: impl Display) {
        self.warn(Cause::Closing, client, format_args!("closing a ZooKeeper connection: {why}"));
    }

    pub fn failed_login(&self, client: SocketAddr, why: impl Display) {
        self.warn(Cause::Login, client, format_args!("refused a ZooKeeper client's login: {why}"));
    }

    pub fn limit(&self, client: SocketAddr, limit: &Limit) {
        let cause = Cause::Limit(discriminant(limit));
        self.warn(cause, client, format_args!("refused a ZooKeeper client's request: {limit}"));
    }

    /// Returns a refusal's error code, and logs the refusal if it was caused by a limit.
    pub fn refused(&self, client: SocketAddr, refused: &Refused) -> i32 {
        if let Refused::Over(limit) = refused {
            self.limit(client, limit);
        }
        refused.code()
    }

    pub fn failed_write(&self, client: SocketAddr, error: &ServiceError) {
        let setting = setting_of(error);
        // Truncate the error, because it can quote a long key.
        let why = format!("{:.400}", error.to_string());
        let why = setting.map_or_else(|| why.clone(), |setting| format!("{why}; {setting}"));
        self.warn(Cause::Write(setting), client, format_args!("refused a ZooKeeper client's write: {why}"));
    }

    fn warn(&self, cause: Cause, client: SocketAddr, line: impl Display) {
        match self.spend(cause) {
            Some(0) => tracing::warn!(%client, "{line}"),
            Some(skipped) => tracing::warn!(%client, skipped, "{line}"),
            None => {}
        }
    }

    /// Returns how many lines for this cause were suppressed since the last logged line, or `None`
    /// if the rate limit allows no line now.
    fn spend(&self, cause: Cause) -> Option<u64> {
        let (mut budgets, now) = (self.0.lock(), Instant::now());
        let index = budgets.iter().position(|budget| budget.cause == cause).unwrap_or_else(|| {
            budgets.push(Budget { cause, since: now, lines: 0, skipped: 0 });
            budgets.len() - 1
        });
        let budget = &mut budgets[index];
        if now - budget.since >= WINDOW {
            (budget.since, budget.lines) = (now, 0);
        }
        if budget.lines == LINES_MAX {
            budget.skipped += 1;
            return None;
        }
        budget.lines += 1;
        Some(std::mem::take(&mut budget.skipped))
    }
}
