//! Tracks this member's alarms, and logs when each alarm begins and ends.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use parking_lot::Mutex;
use ringfence_consensus::{Alarm, AlarmKind};

/// The raised alarms, keyed by alarm kind and by the member that the alarm is about. Clones share
/// their state.
#[derive(Clone, Default)]
pub struct Alarms {
    raised: Arc<Mutex<BTreeMap<(AlarmKind, u64), Raised>>>,
}

struct Raised {
    alarm: Alarm,
    ends: Option<Instant>,
}

impl Alarms {
    /// Raises an alarm, which lasts until it is cleared. An alarm that is already raised keeps its
    /// start time.
    pub fn raise(&self, member: u64, alarm: Alarm) {
        self.insert(member, alarm, None);
    }

    /// Raises an alarm about a single event. The alarm ends after the duration `lasts`, unless the
    /// event repeats.
    pub fn raise_for(&self, lasts: Duration, member: u64, alarm: Alarm) {
        self.insert(member, alarm, Some(Instant::now() + lasts));
    }

    pub fn clear(&self, kind: AlarmKind, member: u64) {
        if self.raised.lock().remove(&(kind, member)).is_some() {
            tracing::info!(alarm = kind.name(), "the alarm has ended");
        }
    }

    /// Returns the current alarms, the most severe first.
    pub fn list(&self) -> Vec<Alarm> {
        let mut raised = self.raised.lock();
        drop_ended(&mut raised);
        raised.values().map(|raised| raised.alarm.clone()).collect()
    }

    fn insert(&self, member: u64, mut alarm: Alarm, ends: Option<Instant>) {
        let mut raised = self.raised.lock();
        drop_ended(&mut raised);
        let (name, message) = (alarm.kind.name(), &alarm.message);
        match (raised.get(&(alarm.kind, member)), alarm.kind) {
            (Some(earlier), _) => alarm.since = earlier.alarm.since,
            (None, AlarmKind::UnsafeFounding | AlarmKind::Repaired) => tracing::warn!(alarm = name, "{message}"),
            (None, _) => tracing::error!(alarm = name, "{message}"),
        }
        raised.insert((alarm.kind, member), Raised { alarm, ends });
    }
}

fn drop_ended(raised: &mut BTreeMap<(AlarmKind, u64), Raised>) {
    raised.retain(|_, raised| raised.ends.is_none_or(|ends| Instant::now() < ends));
}

/// Creates an alarm that starts now.
pub fn alarm(kind: AlarmKind, message: String) -> Alarm {
    Alarm { kind, message, since: SystemTime::now() }
}

/// Formats member ids for a message: "member 2", or "members 2, 3".
pub fn named<'a>(ids: impl IntoIterator<Item = &'a u64>) -> String {
    let ids: Vec<String> = ids.into_iter().map(u64::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "member" } else { "members" }, ids.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_alarm_keeps_its_start_and_an_event_ends_by_itself() {
        let alarms = Alarms::default();
        let first = Alarm { since: SystemTime::UNIX_EPOCH, ..alarm(AlarmKind::Differs, "first".to_owned()) };
        alarms.raise(1, first.clone());
        alarms.raise(1, alarm(AlarmKind::Differs, "second".to_owned()));
        alarms.raise_for(Duration::ZERO, 2, alarm(AlarmKind::LogReverted, "over".to_owned()));
        assert_eq!(alarms.list(), [Alarm { message: "second".to_owned(), ..first }]);
        alarms.clear(AlarmKind::Differs, 1);
        assert_eq!(alarms.list(), []);
    }
}
