//! Decides whether a request may run now, regardless of its command.
//!
//! The retry table doesn't store the refusals from this module, so the caller may repeat a refused
//! request with the same sequence number. If a request has already run, its retry is never refused
//! here, but gets the original reply. A refusal would make the caller conclude that the request
//! never ran.

use crate::command::{CallClaims, Claim, Command, Op, Request, RequestId, SessionId, SessionKind, Txn};
use crate::refusal::Refusal;
use crate::state::State;

impl State {
    /// Checks that the cluster's feature level is high enough for the request, and that the caller
    /// may act for the sessions that the request names.
    pub(crate) fn admit_caller(&self, request: &Request) -> Result<(), Refusal> {
        let (needed, level) = (request.level(), self.level);
        if needed > level {
            return Err(Refusal::LevelTooLow { needed, level });
        }
        if self.rules.enforced { self.admit_principal(request) } else { Ok(()) }
    }

    pub(crate) fn admit(&self, request: &Request) -> Result<(), Refusal> {
        self.admit_rules(request)?;
        if request.connection != 0 || self.sessions.attached > 0 {
            self.admit_connection(request)?;
        }
        self.admit_after_restore(&request.command)
    }

    /// Checks that an attached session's writes arrive in order, over the connection that the
    /// session is attached to.
    fn admit_connection(&self, request: &Request) -> Result<(), Refusal> {
        let elsewhere = |id: &SessionId| {
            let session = self.sessions.get(*id).filter(|session| session.kind == SessionKind::Attached);
            let elsewhere = session.is_some_and(|session| session.connection != request.connection);
            #[cfg(madsim)]
            if elsewhere {
                ringfence_probes::hit(ringfence_probes::marks::ATTACHED_ELSEWHERE);
            }
            #[cfg(madsim)]
            ringfence_probes::plant!(FormerConnectionWrites => return false);
            elsewhere
        };
        if let Some(id) = find_session(request, &elsewhere) {
            return Err(Refusal::AttachedElsewhere(id));
        }
        if request.connection == 0 {
            return Ok(());
        }
        let Some(RequestId { session: id, sequence }) = request.id else {
            return Err(Refusal::InvalidArgument(
                "a request of an attached session needs a sequence number".to_owned(),
            ));
        };
        let session = self.sessions.alive(id, self.clock_ms)?;
        let last = session.retries.highest;
        match session.kind {
            #[cfg(madsim)]
            SessionKind::Attached if ringfence_probes::plant!(WriteOvertakesPredecessor) => Ok(()),
            SessionKind::Attached if sequence > last.saturating_add(1) => {
                #[cfg(madsim)]
                ringfence_probes::hit(ringfence_probes::marks::PREDECESSOR_MISSING);
                Err(Refusal::PredecessorMissing { sequence, last })
            }
            SessionKind::Attached => Ok(()),
            _ => Err(Refusal::AttachedElsewhere(id)),
        }
    }
}

/// Returns the first session that the request acts for and that satisfies `matches`. Ignores the
/// sessions in a renewal, because a member batches the renewals from all its connections into one
/// request.
pub(crate) fn find_session(request: &Request, matches: &impl Fn(&SessionId) -> bool) -> Option<SessionId> {
    let own = request.id.map(|id| id.session).filter(matches);
    own.or_else(|| match &request.command {
        Command::Txn(txn) => find_in_txn(txn, matches),
        Command::Tree(tree) => tree.session.filter(matches),
        Command::Claim(Claim { session, .. })
        | Command::Withdraw(CallClaims { session, .. })
        | Command::Requeue(CallClaims { session, .. })
        | Command::Release { session, .. }
        | Command::Proclaim { session, .. }
        | Command::CloseSession { id: session } => Some(*session).filter(matches),
        // No wildcard: a new command that acts for a session would escape the checks of its caller.
        Command::Compact { .. }
        | Command::OpenSession(_)
        | Command::RenewSessions { .. }
        | Command::AttachSession { .. }
        | Command::AdoptSession { .. }
        | Command::ForceRelease { .. }
        | Command::SetPermits { .. }
        | Command::AdvanceRevision { .. }
        | Command::ChangeAccess(_)
        | Command::RaiseLevel { .. }
        | Command::SetInstance { .. } => None,
    })
}

fn find_in_txn(txn: &Txn, matches: &impl Fn(&SessionId) -> bool) -> Option<SessionId> {
    txn.then.iter().chain(&txn.otherwise).find_map(|op| match op {
        Op::Put(put) => put.session.filter(matches),
        #[cfg(madsim)]
        Op::Txn(_) if ringfence_probes::plant!(NestedSessionUnchecked) => None,
        Op::Txn(inner) => find_in_txn(inner, matches),
        Op::Delete(_) | Op::Range(_) | Op::End(_) => None,
    })
}
