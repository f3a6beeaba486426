//! Decides when claims must go to the back of their queues, and builds the entry that moves them.
//!
//! **A set's tokens are consecutive.** Two sets then stand in the same order in every queue that
//! they share, so they can't deadlock. A retry may find only some of its claims, and mix old places
//! with new ones. The member then requeues the whole set.
//!
//! **The first waiter moves to the back if a later one has a higher priority.** After at most one
//! move per waiter, the best candidate is next in line.

use ringfence_core::{ATTEMPT_DRAWN, Claim, ClaimView, Command, Refusal, Request, State, query::Queue};
use ringfence_proto::claims::{self, priority_of};

use crate::withdrawals::release_of;

/// The number of later waiters whose priorities the first waiter compares with its own. The limit
/// bounds the work for each change of a long queue.
const RIVALS_MAX: usize = 64;

/// Checks a set's limits.
pub(super) fn check_set(set: &[Claim]) -> Result<(), Refusal> {
    let value = set.first().map_or(&[][..], |claim| &claim.value);
    claims::check_set(set.iter().map(|claim| &claim.name[..]), value).map_err(Refusal::InvalidArgument)?;
    if set.iter().all(can_requeue) {
        return Ok(());
    }
    Err(Refusal::InvalidArgument("a set needs a numbered attempt: send 1, and add 1 for each retry".to_owned()))
}

/// Whether a claim may be requeued. A claim with a random attempt number may not: a random attempt
/// replaces any other, so requeuing it could take over the claim of a newer call.
fn can_requeue(claim: &Claim) -> bool {
    claim.attempt < ATTEMPT_DRAWN
}

/// Returns the claim's priority if there is exactly one claim, and it can be requeued to let higher
/// priorities pass.
pub(super) fn priority(claims: &[Claim]) -> Option<u16> {
    match claims {
        [claim] if can_requeue(claim) => priority_of(&claim.suffix),
        _ => None,
    }
}

/// Whether these claims have consecutive tokens, which means that no other claim was made between
/// them.
pub(super) fn are_consecutive(views: &[ClaimView]) -> bool {
    #[cfg(madsim)]
    ringfence_probes::plant!(SetTokensUnchecked => return true);
    #[cfg(madsim)]
    ringfence_probes::plant!(SetInTwoEntries => return true);
    views.iter().zip(views.iter().skip(1)).all(|(before, after)| before.token + 1 == after.token)
}

/// Whether this claim is the first waiter, and one of the next waiters has a higher priority.
pub(super) fn is_outranked(state: &State, claim: &ClaimView, priority: u16) -> Result<bool, Refusal> {
    let waiters = |limit| state.read(&Queue { name: claim.name.clone(), limit }).map(|queue| queue.waiters);
    // Every waiter runs this check after each change. So return early unless this is the first
    // waiter, before reading the longer list.
    if waiters(1)?.first().is_none_or(|first| first.token != claim.token) {
        return Ok(false);
    }
    Ok(waiters(1 + RIVALS_MAX)?.iter().any(|rival| priority_of(&rival.suffix) > Some(priority)))
}

/// Builds the requests that release these claims and make them again. The claims keep their keys,
/// and get new tokens. A release fails if a newer attempt has taken its claim over.
pub(super) fn requeue(claims: &[Claim]) -> Vec<Request> {
    let again = claims.iter().map(|claim| Request::from(Command::Claim(claim.clone())));
    claims.iter().map(release_of).chain(again).collect()
}
