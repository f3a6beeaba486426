//! Records when each password was last used, so that an operator knows when to retire an old one.
//! Each member keeps the times in memory, and an answer merges those of all members.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::{
    access::{Access, PasswordsOf},
    limits::USERS_MAX,
};
use ringfence_proto::{
    peer::{PasswordUse, PasswordUses},
    v1::CallerOrder,
};
use ringfence_replica::Replica;

use super::timeline::History;
use crate::{calls::service::Service, cluster::members::Members, errors::Result, proposer::wall_ms};

/// For each user, the records of its passwords with the times of their last uses.
#[derive(Default)]
pub(crate) struct LastUses(Mutex<BTreeMap<String, BTreeMap<Bytes, u64>>>);

impl LastUses {
    pub(crate) fn note(&self, replica: &Replica, user: &str, record: Bytes) {
        let valid = replica.read(&PasswordsOf(user)).unwrap_or_default();
        let mut users = self.0.lock();
        // Deleted users must not pile up.
        if users.len() >= 2 * USERS_MAX {
            users.retain(|user, _| replica.read(&PasswordsOf(user)).is_ok());
        }
        let uses = users.entry(user.to_owned()).or_default();
        uses.insert(record, wall_ms());
        uses.retain(|record, _| valid.contains(record));
    }
}

impl History {
    /// Lists this member's last uses of the users' old passwords.
    pub(crate) fn old_password_uses(&self, replica: &Replica) -> PasswordUses {
        let last_use = |user: String| {
            let old = replica.read(&PasswordsOf(&user)).ok()?.into_iter().nth(1)?;
            let wall_ms = *self.passwords.0.lock().get(&user)?.get(&old)?;
            Some(PasswordUse { user, wall_ms })
        };
        let users = replica.read(&Access).unwrap_or_default().with_old_password;
        PasswordUses { uses: users.into_iter().filter_map(last_use).collect(), since_wall_ms: self.started_wall_ms }
    }
}

/// The last uses of old passwords on all members.
#[derive(Debug, Default)]
pub struct OldPasswordUses {
    /// The time of the last known use, by user.
    pub last_wall_ms: BTreeMap<String, u64>,
    /// All uses from this time on are known. 0 if a member has reported none.
    pub since_wall_ms: u64,
}

/// Asks all members.
///
/// # Errors
/// The caller isn't an admin.
pub async fn of_old_passwords(service: &Service, members: &Members) -> Result<OldPasswordUses> {
    service.administer().await?;
    let member = service.member();
    let others = members.list_callers(CallerOrder::Requests).await;
    let others = others.into_iter().map(|(_, answer)| answer.flatten().and_then(|records| records.old_passwords));
    let parts: Vec<_> = others.chain([Some(member.history.old_password_uses(&member.replica))]).collect();
    let since_wall_ms = parts.iter().try_fold(0, |since, part| Some(part.as_ref()?.since_wall_ms.max(since)));
    let mut all = OldPasswordUses { since_wall_ms: since_wall_ms.unwrap_or(0), ..OldPasswordUses::default() };
    for PasswordUse { user, wall_ms } in parts.into_iter().flatten().flat_map(|part| part.uses) {
        let last = all.last_wall_ms.entry(user).or_default();
        *last = wall_ms.max(*last);
    }
    Ok(all)
}

impl Service {
    /// Notes that the caller's login is in use, if it was made with a password.
    pub(crate) fn note_password_use(&self) {
        let member = self.member();
        if let Some(record) = self.principal().password_to_report(&member.replica) {
            member.history.passwords.note(&member.replica, self.principal().name(), record);
        }
    }
}
