//! Lets a login that has merely expired give up its own user's claims and sessions. Such a login
//! can still renew them, so its lock would otherwise idle for a whole TTL after the work.
//!
//! The session's owner decides. An admin's rights and shared leases count for nothing here.

use ringfence_core::{Command, Request, access::SessionOwner};

use super::{Guarded as _, Principal};
use crate::member::Member;

/// Whether the caller's login has expired, and may make this request all the same.
pub(super) fn may_give_up(member: &Member, principal: &Principal, request: &Request) -> bool {
    let replica = &member.replica;
    let session = match &request.command {
        Command::Release { session, .. } | Command::CloseSession { id: session } => *session,
        Command::Withdraw(claims) => claims.session,
        _ => return false,
    };
    principal.has_expired()
        && principal.check_despite_expiry(replica).is_ok()
        && request.id.is_none_or(|id| id.session == session)
        && replica.read(&SessionOwner(session)).is_ok_and(|owner| *owner.principal == *principal.name())
        && request.command.needs().iter().all(|need| principal.has(replica, need))
}
