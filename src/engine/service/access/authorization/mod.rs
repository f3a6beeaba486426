//! Checks a caller's permissions. Every request of every protocol passes through here.
//!
//! While roles are off, [the caller's port](ports) decides. Otherwise the check uses the access
//! rules in the locally applied state. Before a member refuses a request, it catches up with the
//! cluster and checks again, since the permission may have just been granted.
//!
//! - A write carries the revision of the rules that allowed it. The state refuses the write if its
//!   caller has lost a right since, and the service then checks the write again.
//! - A read is checked both before and after it runs, so it never returns data from a revision
//!   whose rules forbid the read.
//! - A [`Lasting`] permission is checked again after each change of the rules.
//!
//! In a cluster that never had rules, all of this costs one atomic load.

mod audience;
#[cfg(test)]
mod caller_tests;
mod expired;
mod lasting;
mod leases;
#[cfg(test)]
mod leases_tests;
mod needs;
#[cfg(test)]
mod needs_tests;
mod ports;
pub(super) mod principal;
#[cfg(test)]
mod tests;
mod writer;

use ringfence_core::{
    Caller, Command, Op, Refusal, Reply, Request, SessionId, Span, Txn,
    access::{AccessChange, InForceAnswer},
    levels::LEVEL_ACCESS,
    query::{FirstAnswer, Session, SessionView},
};

pub use self::{
    audience::Audience,
    lasting::Lasting,
    leases::{IMPORTED, SessionIds, SessionTerm, SessionTermAnswer},
    needs::{Guarded, Need},
    principal::{Principal, Proof, Recheck, Rejection},
};
pub(crate) use self::{
    leases::{allow_renewal, find_attached, has_opened},
    needs::{everything, tree_keys},
    ports::enter,
    principal::{Origin, has_tree},
    writer::writer,
};
use crate::{
    errors::{Result, ServiceError},
    member::{Header, Member},
};

/// Checks the caller's permissions against the locally applied state.
pub(crate) fn check(member: &Member, principal: &Principal, request: &dyn Guarded) -> Result<()> {
    match enter(&member.replica, principal) {
        Ok(rules) if rules.enforced => principal.authorize(&member.replica, &request.needs()),
        Err(closed) if !request.is_public() => Err(closed),
        _ => Ok(()),
    }
}

/// Stamps a write with its caller and the rules' revision, and checks the caller's permissions.
/// Returns the request to propose.
pub(crate) async fn allow(member: &Member, principal: &Principal, request: &mut Request) -> Result<Request> {
    let InForceAnswer { rules, enforced } = member.confirm(|| enter(&member.replica, principal)).await?;
    // If the cluster has no rules, omit the caller, so that older members can decode the request.
    let has_rules = rules > 0 || matches!(request.command, Command::ChangeAccess(_));
    request.by = has_rules.then(|| caller(member, principal, &request.command, rules)).flatten();
    if enforced {
        let check = || match expired::may_give_up(member, principal, request) {
            true => Ok(()),
            false => check(member, principal, &request.command),
        };
        member.confirm(check).await?;
        leases::allow(member, principal, request).await?;
    }
    let mut allowed = Request { writer: writer(member, principal), ..request.clone() };
    match &mut allowed.command {
        Command::OpenSession(opened) => {
            leases::name_owner(member, principal, opened, InForceAnswer { rules, enforced })
        }
        Command::Txn(txn) if enforced => spare_claims(member, principal, txn),
        _ => {}
    }
    Ok(allowed)
}

/// Answers a write that [`allow()`] refused. If the write is a retry, and its first attempt was
/// applied while the rules still allowed it, returns that attempt's reply. Returning the error in
/// that case would wrongly tell the caller that the write had failed.
pub(crate) fn refuse(member: &Member, request: &Request, error: ServiceError) -> Result<Reply> {
    let is_forbidden = error.is_forbidden() || matches!(error, ServiceError::Refused(Refusal::SessionForeign(_)));
    match is_forbidden.then(|| member.replica.read(&FirstAnswer(request))) {
        #[cfg(madsim)]
        Some(Ok(Some(_))) if ringfence_probes::plant!(FirstAnswerForgotten) => Err(error),
        Some(Ok(Some(first))) => {
            #[cfg(madsim)]
            ringfence_probes::hit(ringfence_probes::marks::RETRY_AFTER_REVOCATION);
            Ok(first?)
        }
        _ => Err(error),
    }
}

/// Clears `release_claims` on each deletion whose caller may not lock the deleted range. The state
/// machine then refuses the deletion if it would remove a claim. This matters because etcd's
/// clients release locks by deleting keys.
fn spare_claims(member: &Member, principal: &Principal, txn: &mut Txn) {
    for op in txn.then.iter_mut().chain(&mut txn.otherwise) {
        match op {
            Op::Delete(delete) if delete.release_claims => {
                delete.release_claims = principal.has(&member.replica, &Need::Lock(delete.span.clone()));
            }
            Op::Txn(inner) => spare_claims(member, principal, inner),
            _ => {}
        }
    }
}

/// Returns the caller to record in the log, with the revision of the rules that allowed the
/// command.
pub(crate) fn caller(member: &Member, principal: &Principal, command: &Command, rules: u64) -> Option<Caller> {
    if principal.has_the_machine() && member.replica.level() >= LEVEL_ACCESS {
        return Some(Caller { is_machine: true, ..Caller::new("", rules) });
    }
    // Below that level, the machine token turns enforcement on or off without a caller. The state
    // machine then skips its check that the caller keeps admin rights.
    let enforces = matches!(command, Command::ChangeAccess(AccessChange::Enforce(_)));
    (!enforces || !principal.has_the_machine()).then(|| Caller::new(principal.name(), rules))
}

/// Reads a session with its keys, if the caller may read all of those keys. The outer error comes
/// from authorization, and the inner error from the state machine.
pub(crate) fn read_session(
    member: &Member,
    principal: &Principal,
    id: SessionId,
) -> Result<Result<(SessionView, Header), Refusal>> {
    check(member, principal, &Need::Login)?;
    let found = member.read(&Session(id));
    if let (Ok((view, _)), Err(_)) = (&found, check(member, principal, &Need::Read(everything()))) {
        let keys: Vec<Need> = view.keys.iter().map(|key| Need::Read(Span::Key(key.clone()))).collect();
        check(member, principal, &keys).map_err(|error| match error {
            // Don't name a key that the caller may not read.
            ServiceError::Forbidden { principal, .. } => {
                ServiceError::Forbidden { principal, what: format!("read all keys of session {id}") }
            }
            error => error,
        })?;
    }
    Ok(found)
}
