//! The latest losses of locks, for the metric that names their users.

use std::collections::{BTreeMap, VecDeque};

use ringfence_metrics::{LOSS_CAUSES, Text};

use super::names::Names;

/// Older losses count without a user.
const KEPT_MAX: usize = 1000;
/// Maximum number of series with a user. Further users' losses count without one.
const SERIES_MAX: usize = 100;

pub(crate) struct Loss {
    pub lock: Box<[u8]>,
    pub user: String,
    /// An index into [`LOSS_CAUSES`].
    pub cause: usize,
    pub wall_ms: u64,
}

#[derive(Default)]
pub(super) struct Losses {
    latest: VecDeque<Loss>,
    /// The last loss of each cause that is no longer kept, in milliseconds since 1970.
    dropped_ms: [u64; LOSS_CAUSES.len()],
}

impl Losses {
    pub fn add(&mut self, loss: Loss) {
        if self.latest.len() == KEPT_MAX
            && let Some(oldest) = self.latest.pop_front()
        {
            self.dropped_ms[oldest.cause] = oldest.wall_ms;
        }
        self.latest.push_back(loss);
    }

    /// Writes the metric. It has a time and no count, because Prometheus sees no increase in a
    /// series that begins with its first loss.
    pub fn write(&self, names: &Names, text: &mut Text) {
        let mut unnamed_ms = self.dropped_ms;
        let mut named_ms = BTreeMap::new();
        for Loss { lock, user, cause, wall_ms } in self.latest.iter().rev() {
            let has_room = named_ms.len() < SERIES_MAX || named_ms.contains_key(&(user, *cause));
            let is_shown = has_room && !user.is_empty() && names.including(lock).next().is_some();
            let last = if is_shown { named_ms.entry((user, *cause)).or_default() } else { &mut unnamed_ms[*cause] };
            *last = (*last).max(*wall_ms);
        }
        let metric = "lock_lost_timestamp_seconds";
        text.family(metric, "gauge", "When a lock was last lost while this member led, in seconds since 1970.");
        for (cause, last_ms) in LOSS_CAUSES.into_iter().zip(unnamed_ms) {
            text.sample(metric, &[("cause", cause)], last_ms as f64 / 1000.0);
        }
        for ((user, cause), last_ms) in named_ms {
            text.sample(metric, &[("cause", LOSS_CAUSES[cause]), ("user", user)], last_ms as f64 / 1000.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::MonitoredJob;

    #[test]
    fn many_users_make_a_bounded_number_of_series() {
        let names = Names::of_settings(&[MonitoredJob { name: "*".to_owned(), overdue_after: Duration::ZERO }]);
        let (mut losses, mut text) = (Losses::default(), Text::default());
        for number in 1..=2000 {
            losses.add(Loss { lock: [b'a'].into(), user: format!("user{number}"), cause: 0, wall_ms: number * 1000 });
        }
        losses.write(&names, &mut text);
        let text = text.finish();
        assert_eq!(text.matches("user=").count(), SERIES_MAX);
        assert!(text.contains("user=\"user2000\"} 2000\n") && text.contains("{cause=\"expired\"} 1900\n"), "{text}");
    }
}
