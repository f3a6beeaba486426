//! Converts and inspects the alarms in a member's status.

use std::time::UNIX_EPOCH;

use ringfence_consensus::{Alarm, AlarmKind};
use ringfence_proto::v1;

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
