//! Decides when claims must go to the back of their queues, and builds the entry that moves them.
//!
//! **A set's tokens are consecutive.** Two sets then stand in the same order in every queue that
//! they share, so they can't deadlock. A retry may find only some of its claims, and mix old places
//! with new ones. The member then requeues the whole set.
//!
//! **The first waiter steps back for a higher priority.** After at most one move per waiter, the
//! best candidate is next in line.

use ringfence_core::{ATTEMPT_DRAWN, Claim, ClaimView, Command, Refusal, Request, State, query::Queue};
use ringfence_proto::claims::{self, priority_of};

use crate::withdrawals::release_of;

/// How many waiters behind the first one are compared with it. The limit bounds the work for each
/// change of a long queue.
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

/// Whether a claim may be requeued. One with a random attempt number may not: such a number
/// replaces any other, so an old call's requeue could take over a newer call's claim.
fn can_requeue(claim: &Claim) -> bool {
    claim.attempt < ATTEMPT_DRAWN
}

/// The priority of a single claim that steps back for higher ones.
pub(super) fn priority(claims: &[Claim]) -> Option<u16> {
    match claims {
        [claim] if can_requeue(claim) => priority_of(&claim.suffix),
        _ => None,
    }
}

/// Whether no other claim was made between these.
pub(super) fn are_consecutive(views: &[ClaimView]) -> bool {
    #[cfg(madsim)]
    if [ringfence_probes::Bug::SetTokensUnchecked, ringfence_probes::Bug::SetInTwoEntries]
        .into_iter()
        .any(ringfence_probes::on)
    {
        return true;
    }
    views.iter().zip(views.iter().skip(1)).all(|(before, after)| before.token + 1 == after.token)
}

/// Whether this claim is the first waiter, and one of the next waiters has a higher priority.
pub(super) fn is_outranked(state: &State, claim: &ClaimView, priority: u16) -> Result<bool, Refusal> {
    let waiters = |limit| state.read(&Queue { name: claim.name.clone(), limit }).map(|queue| queue.waiters);
    // Every waiter runs this check after each change, so let only the first one read the long list.
    if waiters(1)?.first().is_none_or(|first| first.token != claim.token) {
        return Ok(false);
    }
    Ok(waiters(1 + RIVALS_MAX)?.iter().any(|rival| priority_of(&rival.suffix) > Some(priority)))
}

/// The entry that releases these claims and makes them again. They keep their keys, and get new
/// tokens. A release fails if a newer attempt has taken its claim over.
pub(super) fn requeue(claims: &[Claim]) -> Vec<Request> {
    let again = claims.iter().map(|claim| Request::from(Command::Claim(claim.clone())));
    claims.iter().map(release_of).chain(again).collect()
}
