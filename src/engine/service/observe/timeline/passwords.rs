//! Records when this member last saw each password in use.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use ringfence_core::{
    access::{Access, PasswordsOf},
    limits::USERS_MAX,
};
use ringfence_proto::peer::PasswordUse;
use ringfence_replica::Replica;

use crate::proposer::wall_ms;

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

    /// Lists this member's last uses of the users' old passwords.
    pub(crate) fn of_old_passwords(&self, replica: &Replica) -> Vec<PasswordUse> {
        let last_use = |user: String| {
            let old = replica.read(&PasswordsOf(&user)).ok()?.into_iter().nth(1)?;
            let wall_ms = *self.0.lock().get(&user)?.get(&old)?;
            Some(PasswordUse { user, wall_ms })
        };
        let users = replica.read(&Access).unwrap_or_default().with_old_password;
        users.into_iter().filter_map(last_use).collect()
    }
}
