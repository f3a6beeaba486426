//! Converts and inspects the alarms in a member's status.

use std::time::UNIX_EPOCH;

use ringfence_consensus::{Alarm, AlarmKind};
use ringfence_proto::{problems, v1};
use ringfence_replica::wall_ms;

use crate::Service;

pub(crate) fn message(alarm: Alarm) -> v1::Alarm {
    let since = alarm.since.duration_since(UNIX_EPOCH).unwrap_or_default();
    let since_wall_ms = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
    v1::Alarm { kind: alarm.kind.name().to_owned(), message: alarm.message, since_wall_ms }
}

/// Returns the alarm's kind, or `None` if this version doesn't know that kind.
pub fn kind(alarm: &v1::Alarm) -> Option<AlarmKind> {
    AlarmKind::ALL.into_iter().find(|kind| kind.name() == alarm.kind)
}

pub fn has(status: &v1::MemberStatus, kind: AlarmKind) -> bool {
    status.alarms.iter().any(|alarm| alarm.kind == kind.name())
}

/// Whether the member's state differs from the majority's or the leader's.
pub fn differs(status: &v1::MemberStatus) -> bool {
    has(status, AlarmKind::Quarantined) || has(status, AlarmKind::Differs)
}

impl Service {
    /// Adds the alarm that names the largest prefix to each member whose state is nearly full.
    pub async fn add_state_alarms(&self, statuses: &mut [v1::MemberStatus]) {
        if !statuses.iter().any(problems::is_nearly_full) {
            return;
        }
        let Some(message) = self.largest_prefix().await else { return };
        let alarm = v1::Alarm { kind: problems::STATE_FULL.to_owned(), message, since_wall_ms: wall_ms() };
        for status in statuses.iter_mut().filter(|status| problems::is_nearly_full(status)) {
            status.alarms.push(alarm.clone());
        }
    }
}
