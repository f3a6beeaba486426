//! Routes and retries a call until it has a response or an error.
//!
//! The `router` tracks the members and picks one. [`Dispatcher`] shares that state among all calls.
//! The module `attempts` retries a call on other members if that is safe. `verdict` classifies each
//! failed attempt, and `cause` picks the failure that the error reports. `health` decides when
//! a call leaves a silent member. `binding` distinguishes the client's cluster from others,
//! and `discovery` finds the leader, and after a restore finds the new cluster. `rollback` notices
//! a cluster that went back. `turnstile` spreads the streams that resume after a failure.
//! `indirect` deals with proxies and balancers. `runtimes` gives each tokio runtime its own
//! connections, and `pulse` shows whether a runtime still runs. `login` and `logging_in` keep a
//! client with a password logged in.

mod attempts;
mod backoff;
mod binding;
mod cause;
mod clock;
mod discovery;
mod dispatcher;
mod error;
mod freshness;
mod health;
mod health_table;
mod ids;
mod indirect;
mod logging_in;
mod login;
mod panics;
mod patience;
mod plan;
mod pulse;
mod random;
mod rollback;
mod router;
mod runtimes;
mod turnstile;
mod verdict;

pub(crate) use attempts::{Answer, Attempt, Failure};
pub(crate) use backoff::Backoff;
pub use backoff::RetryPolicy;
pub(crate) use binding::{Known, Origin};
pub(crate) use cause::Cause;
pub(crate) use clock::Moment;
#[cfg(madsim)]
pub(crate) use clock::report_renewal;
pub(crate) use dispatcher::Dispatcher;
pub use error::{Error, Result};
pub use freshness::Freshness;
pub use ids::{Revision, SessionId, Token};
pub(crate) use panics::caught;
pub(crate) use plan::{Plan, Safety};
pub(crate) use pulse::Pulse;
pub(crate) use random::random_number;
pub(crate) use router::Toward;
pub(crate) use runtimes::PerRuntime;
pub(crate) use turnstile::Turn;
pub(crate) use verdict::{Distrust, Subject, Trouble, Verdict, classify};
