//! Numbers the attempts of callers that don't, such as etcd's clients.
//!
//! A call whose member stopped, died or was cut off stays listed in its claim. Without numbers, the
//! claim would then be granted even after the caller's retry has given up. So the member numbers
//! each call by its position in the log, and a withdrawal dismisses the calls with lower numbers.
//!
//! The later call may instead be a late copy, while the earlier one still waits. That one *objects*
//! as soon as it sees the copy: it joins the claim again, with a number that nothing dismisses.

use std::{ops::Range, time::Duration};

use ringfence_core::{ATTEMPT_DRAWN, Claim, Command, Request, calls::Call, query::CallsOf};
use ringfence_proto::claims::priority_of;
use ringfence_replica::Replica;

/// The numbers that members give. They are far above those of clients.
const NUMBERS: Range<u64> = ATTEMPT_DRAWN - (1 << 56)..ATTEMPT_DRAWN;
/// The time that an earlier call gets to object. It takes one write.
const OBJECTION_TIME: Duration = Duration::from_secs(1);

/// Replaces a random attempt number by one that grows with the member's `applied` log index.
pub(super) fn number(claim: &mut Claim, applied: u64) {
    // A number would make a priority count, and so change the claim's token.
    if claim.attempt >= ATTEMPT_DRAWN && priority_of(&claim.suffix).is_none() {
        claim.attempt = NUMBERS.start + applied;
    }
}

/// Returns the requests with which this call must object, if a later call could dismiss it.
pub(super) fn objection(calls: &[Call], claim: &Claim) -> Option<Vec<Request>> {
    let is_later = |call: &Call| NUMBERS.contains(&call.attempt) && call.attempt > claim.attempt;
    // The first request lets the call withdraw the claim, should this entry make a new one.
    let again = |attempt| Command::Claim(Claim { attempt, ..claim.clone() }).into();
    calls.iter().any(is_later).then(|| vec![again(claim.attempt), again(ATTEMPT_DRAWN)])
}

/// How long a call that has `waited` must delay its withdrawal, so that earlier calls can object.
pub(super) fn delay(replica: &Replica, claim: &Claim, waited: Duration) -> Duration {
    let has_earlier = || {
        let (_, state) = replica.state();
        let keys = state.session_ref(claim.session).into_iter().flat_map(|session| session.keys());
        let calls = keys.filter(|key| key.starts_with(&claim.name)).flat_map(|key| state.read(&CallsOf(key.clone())));
        calls.flatten().any(|call| (1..claim.attempt).contains(&call.attempt))
    };
    let rest = OBJECTION_TIME.saturating_sub(waited);
    if NUMBERS.contains(&claim.attempt) && !rest.is_zero() && has_earlier() { rest } else { Duration::ZERO }
}
