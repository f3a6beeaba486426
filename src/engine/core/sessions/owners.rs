//! Counts each user's sessions, for its quotas.

use std::sync::Arc;

use imbl::OrdMap;

/// The description that every client gives the session that makes a record of `once` expire.
pub const RECORD_SESSION: &str = "once";

/// The numbers of one user's sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnedSessions {
    /// The sessions of [records](RECORD_SESSION).
    pub records: u64,
    /// All other sessions.
    pub others: u64,
}

impl OwnedSessions {
    fn count_of(&mut self, description: &str) -> &mut u64 {
        if description == RECORD_SESSION { &mut self.records } else { &mut self.others }
    }
}

/// A session's user and description; `None` for the machine token, which has no quota.
pub(super) type Counted<'a> = Option<(&'a Arc<str>, &'a str)>;

/// The counts of all users that own a session.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Owners(OrdMap<Arc<str>, OwnedSessions>);

impl Owners {
    pub fn get(&self, user: &str) -> OwnedSessions {
        self.0.get(user).copied().unwrap_or_default()
    }

    pub(super) fn add(&mut self, session: Counted<'_>) {
        let Some((user, description)) = session else { return };
        *self.0.entry(user.clone()).or_default().count_of(description) += 1;
    }

    pub(super) fn remove(&mut self, session: Counted<'_>) {
        let Some((user, description)) = session else { return };
        let owned = self.0.get_mut(user).expect("each session is counted");
        *owned.count_of(description) -= 1;
        if *owned == OwnedSessions::default() {
            self.0.remove(user);
        }
    }
}
