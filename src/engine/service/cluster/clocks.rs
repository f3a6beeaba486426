//! Warns if this member's wall clock differs from the others'. No lease depends on that clock, but
//! the times in the lock history come from the member that led.

use std::{
    collections::BTreeMap,
    ops::RangeInclusive,
    sync::Arc,
    time::{Duration, SystemTime},
};

use parking_lot::Mutex;
use ringfence_consensus::{Alarm, AlarmKind};
use ringfence_proto::peer::Report;

/// People read times to the second, and synchronised clocks differ by far less.
const SKEW_MS_MAX: u64 = 2000;

/// Holds the alarm. Clones share their state.
#[derive(Clone, Default)]
pub struct Clocks(Arc<Mutex<Option<Alarm>>>);

impl Clocks {
    pub(crate) fn alarm(&self) -> Option<Alarm> {
        self.0.lock().clone()
    }

    /// Raises the alarm unless most clocks agree with this member's. The reports, its own included,
    /// were made `during` these times of its clock, so a slow answer never counts as a difference.
    pub(crate) fn compare(&self, own: u64, during: RangeInclusive<u64>, reports: &BTreeMap<u64, Report>) {
        let difference = |(id, report): (&u64, &Report)| {
            let ahead = (during.start().saturating_sub(report.wall_ms), "ahead of");
            let (ms, side) = ahead.max((report.wall_ms.saturating_sub(*during.end()), "behind"));
            let time = humantime::format_duration(Duration::from_secs(ms.saturating_add(500) / 1000));
            (ms > SKEW_MS_MAX).then(|| format!("{time} {side} that of member {id}"))
        };
        let differences: Vec<_> = reports.iter().filter(|(id, _)| **id != own).filter_map(difference).collect();
        let kind = AlarmKind::ClockSkew;
        let mut raised = self.0.lock();
        if differences.is_empty() || 2 * differences.len() < reports.len() {
            if raised.take().is_some() {
                tracing::info!(alarm = kind.name(), "the alarm has ended");
            }
            return;
        }
        let message = format!(
            "the clock of member {own} is {}. Locks stay safe, but the times in logs and in the lock history mislead. \
             Synchronise the machines' clocks",
            differences.join(", and ")
        );
        if raised.is_none() {
            tracing::warn!(alarm = kind.name(), "{message}");
        }
        let since = raised.as_ref().map_or_else(SystemTime::now, |alarm| alarm.since);
        *raised = Some(Alarm { kind, message, since });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clock_without_a_majority_raises_the_alarm() {
        let clocks = Clocks::default();
        let message = |times: &[u64]| {
            let reports = (1..).zip(times.iter().map(|&wall_ms| Report { wall_ms, ..Report::default() })).collect();
            clocks.compare(1, 10_000..=20_000, &reports);
            clocks.alarm().map(|alarm| alarm.message)
        };
        let raised = message(&[10_000, 3_620_000, 5000]).unwrap();
        assert!(raised.contains("is 1h behind that of member 2, and 5s ahead of that of member 3"), "{raised}");
        assert_eq!(message(&[10_000, 3_620_000, 10_000]), None, "member 2 raises its own");
        assert_eq!(message(&[10_000, 19_000, 20_000]), None, "the answers were slow");
        assert!(message(&[10_000, 3_620_000]).is_some(), "either of two clocks may be wrong");
    }
}
