//! One call, from the choice of a member to the answer or the error that its caller gets.
//!
//! The `router` knows the members and picks one. [`Dispatcher`] shares what is known of them
//! among all calls. `attempts` asks one member after the other where that is safe. `verdict` judges
//! each failed attempt, and `cause` picks the one that the error names. `health` looks after
//! members on which a call stays open. `binding` tells the client's cluster from others, and
//! `discovery` finds the leader, or the cluster's successor after a restore.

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
mod ids;
mod plan;
mod random;
mod router;
mod verdict;

pub(crate) use attempts::{Answer, Attempt, Failure};
pub(crate) use backoff::Backoff;
pub use backoff::RetryPolicy;
pub(crate) use binding::Origin;
pub(crate) use cause::Cause;
pub(crate) use clock::Moment;
#[cfg(madsim)]
pub(crate) use clock::tell_renewed;
pub(crate) use dispatcher::Dispatcher;
pub use error::{Error, Result};
pub use freshness::Freshness;
pub use ids::{Revision, SessionId, Token};
pub(crate) use plan::{Plan, Safety};
pub(crate) use random::random_number;
pub(crate) use router::Toward;
pub(crate) use verdict::{Distrust, Subject, Trouble, Verdict, judge};
