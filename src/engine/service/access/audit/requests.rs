//! Audit events for the requests that this member serves, with their caller and trace.
//!
//! [`super::claims`] records what happens to locks. But it reads log entries, which carry no trace
//! ids. So for a lock request that has a trace id, this module records an additional line.

use std::time::Duration;

use ringfence_consensus::{Admin, AdminDone, AdminError};
use ringfence_core::{Command, Refusal, Reply, Request, Revision, access::AccessChange};
use ringfence_replica::blocking;

use super::{Event, Trail};
use crate::{
    access::authorization::{Need, Principal},
    errors::{Result, ServiceError},
    proposer::{Replies, wall_ms},
};

/// Maximum length of a refusal's text, which may quote the caller's input.
const REFUSED_BYTES_MAX: usize = 1000;
/// How long a stopping server waits for the remaining audit lines to be written.
const END_PATIENCE: Duration = Duration::from_millis(500);
/// The event name for a request about a lock. Such a request is recorded only if it has a trace id.
const LOCK_REQUESTED: &str = "lock.asked";

/// Records requests in the audit trail. Does nothing if this member has no audit trail.
pub(crate) struct Audit(pub Option<Trail>);

impl Audit {
    /// Waits briefly until all events are written.
    pub async fn close(&self) {
        if let Some(trail) = self.0.clone() {
            // Wait on a blocking thread, because the trail's disk may stall.
            let _ = blocking(move || trail.end(END_PATIENCE)).await;
        }
    }

    /// Records an error if it is a failure of authentication or authorization, and ignores other
    /// errors.
    pub fn record_refusal(&self, principal: &Principal, error: &ServiceError) {
        let Some(trail) = &self.0 else { return };
        let why = Some(match error {
            _ if error.is_forbidden() => "forbidden",
            ServiceError::Unidentified(_) => "unidentified",
            ServiceError::Refused(Refusal::SessionForeign(_)) => "session foreign",
            _ => return,
        });
        let mut what = error.to_string();
        what.truncate(what.floor_char_boundary(REFUSED_BYTES_MAX));
        trail.record(by(principal, Event { event: "refused", what: Some(what), why, ..Event::default() }));
    }

    /// Builds the audit events for an entry's requests, to be passed to [`Self::record_writes`]
    /// later. Each event comes with the position of its request. Most commands aren't audited.
    pub fn prepare(&self, principal: &Principal, requests: &[Request]) -> Vec<(usize, Event)> {
        let prepare = |(place, request): (usize, &Request)| {
            self.0.as_ref()?;
            let event = of_command(&request.command)?;
            (event.event != LOCK_REQUESTED || principal.trace().is_some()).then(|| (place, by(principal, event)))
        };
        requests.iter().enumerate().filter_map(prepare).collect()
    }

    /// Records each write in an entry that was, or may have been, applied. Of the refused writes,
    /// records only the first.
    pub fn record_writes(&self, principal: &Principal, events: Vec<(usize, Event)>, replies: &Result<Replies>) {
        let Some(trail) = &self.0 else { return };
        for (place, event) in events {
            match replies.as_ref().map(|replies| replies.get(place)) {
                Ok(Some(Ok(Reply::Claimed(claim) | Reply::Released(claim)))) => {
                    let (session, token, revision) = (Some(claim.session), Some(claim.token), Some(claim.mod_revision));
                    trail.record(Event { session, token, revision, ..event });
                }
                Ok(Some(Ok(_))) => trail.record(event),
                Err(error) if error.may_be_done() => trail.record(Event { unsure: true, ..event }),
                _ => {}
            }
        }
        match replies.as_ref().map(|replies| replies.iter().find_map(|reply| reply.as_ref().err())) {
            Ok(Some(refusal)) => self.record_refusal(principal, &refusal.clone().into()),
            Ok(None) => {}
            Err(error) => self.record_refusal(principal, error),
        }
    }

    /// Records the start or the end of a backup.
    pub fn record_backup(
        &self,
        caller: &Principal,
        event: &'static str,
        format: &str,
        revision: Revision,
        stale: bool,
    ) {
        let Some(trail) = &self.0 else { return };
        let (what, why) = (Some(format.to_owned()), stale.then_some("stale"));
        trail.record(by(caller, Event { event, revision: Some(revision), what, why, ..Event::default() }));
    }

    /// Records that an admin has purged the values that ended up to this revision.
    pub fn record_purge(&self, caller: &Principal, key: &[u8], is_prefix: bool, revision: Revision) {
        let Some(trail) = &self.0 else { return };
        let what = Some(format!("{}{}", key.escape_ascii(), if is_prefix { "*" } else { "" }));
        trail.record(by(caller, Event { event: "keys.purged", revision: Some(revision), what, ..Event::default() }));
    }

    /// Records a membership change that was or may have been applied.
    pub fn record_admin(&self, principal: &Principal, admin: &Admin, done: &Result<AdminDone, AdminError>) {
        let unsure = matches!(done, Err(AdminError::Unknown(_)));
        if let Some(trail) = self.0.as_ref().filter(|_| done.is_ok() || unsure) {
            trail.record(by(principal, Event { unsure, ..of_admin(admin) }));
        }
    }
}

/// Adds the caller and the time to an event.
fn by(caller: &Principal, event: Event) -> Event {
    let principal = Some(caller.name().to_owned());
    let machine = caller.has_the_machine();
    Event { wall_ms: wall_ms(), principal, address: caller.address(), machine, trace: caller.trace(), ..event }
}

fn of_admin(admin: &Admin) -> Event {
    let (event, id, what) = match admin {
        Admin::AddLearner(member) => {
            let what = format!("serves clients on {} and members on {}", member.client_address, member.peer_address);
            ("member.added", member.id, Some(what))
        }
        Admin::Promote { id, .. } => ("member.promoted", *id, None),
        Admin::Remove { id, .. } => ("member.removed", *id, None),
        Admin::TransferLeader { id: 0 } => return Event { event: "leader.transferred", ..Event::default() },
        Admin::TransferLeader { id } => ("leader.transferred", *id, None),
    };
    Event { event, name: Some(id.to_string()), what, ..Event::default() }
}

fn of_command(command: &Command) -> Option<Event> {
    let of_lock = |event, name: &bytes::Bytes| Event { event, lock: Some(name.clone()), ..Event::default() };
    Some(match command {
        Command::Claim(claim) => Event { what: Some("claim".to_owned()), ..of_lock(LOCK_REQUESTED, &claim.name) },
        Command::Release { name, .. } => Event { what: Some("release".to_owned()), ..of_lock(LOCK_REQUESTED, name) },
        Command::ForceRelease { name, token, reason } => Event {
            token: Some(*token),
            what: (!reason.is_empty()).then(|| reason.clone()),
            ..of_lock("lock.forced", name)
        },
        Command::SetPermits { name, permits } => {
            let what = if *permits == 0 { "as claims say".to_owned() } else { permits.to_string() };
            Event { what: Some(what), ..of_lock("lock.permits", name) }
        }
        Command::Compact { revision } => {
            let what = Some(format!("up to revision {revision}"));
            Event { event: "history.compacted", what, ..Event::default() }
        }
        Command::ChangeAccess(change) => of_access(change),
        Command::Tree(tree) if tree.is_repair() => {
            let name = tree.ops.first().map(|op| format!("{:.200}", String::from_utf8_lossy(&op.path)));
            Event { event: "node.acl", name, what: Some(format!("{} in all", tree.ops.len())), ..Event::default() }
        }
        Command::Txn(_)
        | Command::Tree(_)
        | Command::OpenSession(_)
        | Command::RenewSessions { .. }
        | Command::AttachSession { .. }
        | Command::AdoptSession { .. }
        | Command::CloseSession { .. }
        | Command::Withdraw(_)
        | Command::Requeue(_)
        | Command::Proclaim { .. }
        | Command::AdvanceRevision { .. }
        | Command::RaiseLevel { .. }
        | Command::SetInstance { .. } => return None,
    })
}

fn of_access(change: &AccessChange) -> Event {
    let (event, name, what) = match change {
        AccessChange::PutUser(user) => {
            let password = if user.password.is_empty() { "without a password" } else { "with a password" };
            ("user.put", &user.name, Some(format!("{password}; roles: {}", user.roles.join(", "))))
        }
        AccessChange::AddPassword { user, .. } => {
            ("user.put", user, Some("with a new password beside the old".to_owned()))
        }
        AccessChange::RetirePassword(name) => ("user.put", name, Some("without the old password".to_owned())),
        AccessChange::DeleteUser(name) => ("user.deleted", name, None),
        AccessChange::PutRole(role) => {
            let needs = role.rules.iter().flat_map(|rule| Need::of(rule.rights, &rule.span));
            ("role.put", &role.name, Some(needs.map(|need| need.to_string()).collect::<Vec<_>>().join("; ")))
        }
        AccessChange::SetQuotas { role, quotas } => {
            let set = quotas.named().into_iter().filter_map(|(name, quota)| Some(format!("{} {name}", quota?)));
            ("role.quotas", role, Some(set.collect::<Vec<_>>().join(", ")))
        }
        AccessChange::DeleteRole(name) => ("role.deleted", name, None),
        AccessChange::Enforce(enforced) => {
            let event = if *enforced { "access.on" } else { "access.off" };
            return Event { event, ..Event::default() };
        }
    };
    Event { event, name: Some(name.clone()), what, ..Event::default() }
}
