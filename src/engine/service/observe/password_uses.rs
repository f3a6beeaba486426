//! Reports when each old password was last used, so that an operator knows when to retire it. Each
//! member keeps the times in memory, and an answer merges those of all members.

use std::collections::BTreeMap;

use ringfence_proto::{peer::PasswordUse, v1::CallerOrder};

use crate::{calls::service::Service, cluster::members::Members, errors::Result};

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
