//! Sends etcd's clients on to other members, while this one can't serve until an operator acts.
//!
//! Such a member of etcd closes its port, so clients pass it over. This one keeps the port open for
//! its status and its page. Go's client then goes on sending it a share of the calls, and repeats a
//! write only after an error that says that the call was never sent.

use ringfence_listen::http::Answer;
use ringfence_service::{members::Members, readiness::NotReady};
use tonic::Status;

use crate::errors::NO_LEADER;

/// The message after which Go's client repeats any call. It compares the whole text.
const NEVER_SENT: &str = "there is no connection available";

/// Clients repeat reads after any `UNAVAILABLE`, so this call keeps the message for operators.
pub const READ: &str = "/etcdserverpb.KV/Range";

/// Replaces "no leader", which means that the call has changed nothing.
pub fn redirect(answer: Answer, members: &Members) -> Answer {
    let is_no_leader = |status: &Status| status.message().starts_with(Status::from(NO_LEADER).message());
    let lacks_leader = match &answer {
        Answer::Unary(outcome) => outcome.as_ref().is_err_and(is_no_leader),
        Answer::Response(response) => Status::from_header_map(response.headers()).as_ref().is_some_and(is_no_leader),
        Answer::Begun(_) => false,
    };
    let is_out = || {
        matches!(
            members.check_ready(),
            Err(NotReady::Removed | NotReady::Waits(_) | NotReady::Differs(_) | NotReady::DiskFull)
        )
    };
    if lacks_leader && is_out() { Answer::Unary(Err(Status::unavailable(NEVER_SENT))) } else { answer }
}
