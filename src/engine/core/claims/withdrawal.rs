//! Withdraws or requeues claims on behalf of one [call](crate::claims::calls).
//!
//! Neither may take a grant from another call, which may have reported it. When in doubt, the claim
//! stays: a lock that is held too long ends with its session, but a second owner does damage.

use super::calls::{Call, CallClaims};
use crate::command::Claim;
use crate::outcome::{ClaimView, Reply};
use crate::refusal::Refusal;
use crate::step::Step;

impl Step<'_> {
    /// Removes a call from its claims, and ends each claim that no other call needs.
    pub fn withdraw(&mut self, claims: &CallClaims) -> Result<Reply, Refusal> {
        let (call, found) = (claims.call, self.find(claims));
        // A superseded call may be on a dead member, and never withdraw. It can be ignored while
        // one of its claims waits, because it can't have reported a grant then.
        let is_dismissed = |other: &Call| {
            #[cfg(madsim)]
            ringfence_probes::plant!(GrantedAttemptDismissed => return call.supersedes(*other));
            call.supersedes(*other) && found.iter().any(|(view, calls)| !view.owner && calls.contains(other))
        };
        for (view, calls) in found.iter().filter(|(_, calls)| call.id == 0 || calls.contains(&call)) {
            #[cfg(madsim)]
            ringfence_probes::plant!(CancelledWaiterStays if !view.owner => continue);
            let others: Vec<Call> = others(calls, call).collect();
            if others.iter().all(is_dismissed) {
                self.force_release(&view.name, view.token)?;
            } else {
                #[cfg(madsim)]
                ringfence_probes::hit(ringfence_probes::marks::CLAIM_KEPT_FOR_ANOTHER_CALL);
                self.set_calls(&view.name, view.token, others);
            }
        }
        Ok(Reply::Done)
    }

    /// Moves claims to the back of their queues, where they get consecutive tokens and keep their
    /// calls. Does nothing if they have been granted meanwhile.
    pub fn requeue(&mut self, claims: &CallClaims) -> Result<Reply, Refusal> {
        self.state.sessions.alive(claims.session, self.state.clock_ms)?;
        let (call, found) = (claims.call, self.find(claims));
        let stale = Refusal::TokenStale { token: 0 };
        if found.len() < claims.names.len() {
            return Err(stale);
        }
        let are_granted =
            found.iter().all(|(view, _)| view.owner) && found.is_sorted_by(|a, b| a.0.token + 1 == b.0.token);
        #[cfg(madsim)]
        let are_granted = are_granted && !ringfence_probes::plant!(GrantAfterUnknownRequeue);
        if are_granted {
            return Ok(Reply::Done);
        }
        // Another call may have got the whole set, of which its client has released only a part.
        if found.iter().any(|(view, calls)| view.owner && !others(calls, call).all(|other| call.supersedes(other))) {
            return Err(stale);
        }
        for (view, _) in &found {
            self.force_release(&view.name, view.token)?;
        }
        for (ClaimView { name, key, session, suffix, mode, value, .. }, calls) in found {
            let claim =
                Claim { name, session, suffix, mode, value, attempt: call.attempt, call: 0, only_if_free: false };
            let token = self.join(&claim, &key);
            self.set_calls(&claim.name, token, calls);
        }
        Ok(Reply::Done)
    }

    /// Returns those of the claims that exist, each with its calls.
    fn find(&self, CallClaims { names, session, suffix, .. }: &CallClaims) -> Vec<(ClaimView, Vec<Call>)> {
        let state = &*self.state;
        let found = names.iter().filter_map(|name| {
            let (_, token) = state.claim_of(&state.own_claim_key(name, *session, suffix))?;
            let queued = state.queued(name, token).filter(|queued| queued.session == *session)?;
            Some((state.claim_view(name, token)?, queued.all_calls()))
        });
        found.collect()
    }
}

fn others(calls: &[Call], own: Call) -> impl Iterator<Item = Call> {
    calls.iter().copied().filter(move |call| call.id == 0 || call.id != own.id)
}
