//! Decides when claims must go to the back of their queues, and builds the entry that moves them.
//!
//! **A lock set's tokens are consecutive.** Any two sets therefore stand in the same order in every
//! queue that they share, and can't deadlock. If only some of a set's claims are still queued when
//! the client retries, the retry mixes old tokens with new ones. The member then requeues the whole
//! set.
//!
//! **The first waiter moves to the back if a later waiter has a higher priority.** After at most
//! one move per waiter, the candidate with the highest priority is next in line.

use std::time::Duration;

use ringfence_core::{ATTEMPT_DRAWN, Claim, ClaimView, Command, Refusal, Request, State, query::Queue};
use ringfence_proto::claims::{self, priority_of};

use crate::{proposer::withdrawals::call_claims, watch::Probation};

/// How many of the waiters behind it the first waiter checks for a higher priority. The limit
/// bounds the work for each change of a long queue.
const RIVALS_MAX: usize = 64;

pub(super) fn check_set(set: &[Claim]) -> Result<(), Refusal> {
    let value = set.first().map_or(&[][..], |claim| &claim.value);
    claims::check_set(set.iter().map(|claim| &claim.name[..]), value).map_err(Refusal::InvalidArgument)?;
    if set.iter().all(can_requeue) {
        return Ok(());
    }
    Err(Refusal::InvalidArgument("a set needs a numbered attempt: send 1, and add 1 for each retry".to_owned()))
}

/// Whether a claim may be requeued. A claim with a random attempt number may not be, because the
/// state can't tell which calls such an attempt supersedes.
fn can_requeue(claim: &Claim) -> bool {
    claim.attempt < ATTEMPT_DRAWN
}

/// Returns the priority of the only claim in `claims`. `None` if there are several claims, or if
/// the claim has no priority or can't be requeued.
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

/// If this claim is the first waiter, and one of the next waiters has a higher priority, returns
/// the time until that priority counts.
pub(super) fn outranked_in(
    state: &State,
    probation: &Probation,
    claim: &ClaimView,
    priority: u16,
) -> Result<Option<Duration>, Refusal> {
    let waiters = |limit| state.read(&Queue { name: claim.name.clone(), limit }).map(|queue| queue.waiters);
    // Every waiter runs this check after each change. So return early unless this is the first
    // waiter, before reading the longer list.
    if waiters(1)?.first().is_none_or(|first| first.token != claim.token) {
        return Ok(None);
    }
    let better = waiters(1 + RIVALS_MAX)?.into_iter().filter(|rival| priority_of(&rival.suffix) > Some(priority));
    Ok(better.map(|rival| probation.left(&rival)).min())
}

/// Builds the requests that move these claims to the back, and then report them. The claims keep
/// their keys, and get new tokens.
pub(super) fn requeue(claims: &[Claim]) -> Vec<Request> {
    let reports = claims.iter().cloned().map(Command::Claim);
    call_claims(claims).map(Command::Requeue).into_iter().chain(reports).map(Request::from).collect()
}
