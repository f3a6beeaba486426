//! The table of peers: everything that this member has observed of the others.
//!
//! Only [`super::survey`] writes it. The policy, this member's status and the page read it.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use ringfence_proto::v1::{FileChecks, MemberStatus, PeerLink};

/// A member counts as unreached once calls have failed for this long. One failure isn't enough: the
/// member may have restarted, which breaks the old connection.
const UNREACHED_AFTER: Duration = Duration::from_secs(1);

/// A member is distant from this round trip on. For a nearer one, a notice would cost about as
/// much time as it saves.
const DISTANT_FROM: Duration = Duration::from_millis(1);

/// One row for each other member, by node id.
#[derive(Default)]
pub struct Table {
    pub rows: BTreeMap<u64, Row>,
}

#[derive(Default)]
pub struct Row {
    /// The newest answer, even if later requests have failed.
    pub answer: Option<Answer>,
    /// When the first request since that answer was sent.
    pub unanswered_since: Option<Instant>,
    /// The requests that have failed since that answer.
    pub failure: Option<Failure>,
    /// `None` unless the last small ping was answered.
    pub round_trip: Option<Duration>,
    /// The round trip without load: the shortest so far, which slowly follows a lasting rise.
    pub distance: Option<Duration>,
    /// The consecutive large pings that were lost while small ones passed.
    pub large_lost: u32,
}

pub struct Answer {
    pub status: MemberStatus,
    /// Identifies the member's process.
    pub start: u64,
    pub priority: u32,
    pub file_checks: Option<FileChecks>,
    pub asked: Instant,
    pub arrived: Instant,
}

/// Consecutive failures of status requests.
pub struct Failure {
    first: Instant,
    last: Instant,
    why: String,
}

impl Row {
    /// Records the outcome of the request that was sent at `asked`, unless a later one is answered.
    pub fn record(&mut self, asked: Instant, now: Instant, outcome: Result<Answer, String>) {
        if self.answer.as_ref().is_some_and(|newer| newer.asked > asked) {
            return;
        }
        match outcome {
            Ok(answer) => (self.answer, self.unanswered_since, self.failure) = (Some(answer), None, None),
            Err(why) => {
                let first = self.failure.as_ref().map_or(now, |failure| failure.first);
                self.failure = Some(Failure { first, last: now, why });
            }
        }
    }

    /// Records a measurement of the link: the round trip, and whether a large message passed.
    pub fn measured(&mut self, link: Option<(Duration, bool)>) {
        self.round_trip = link.map(|(round_trip, _)| round_trip);
        self.large_lost = if matches!(link, Some((_, false))) { self.large_lost.saturating_add(1) } else { 0 };
        if let Some(round_trip) = self.round_trip {
            self.distance = Some(self.distance.map_or(round_trip, |known| round_trip.min(known + known / 16)));
        }
    }

    /// The time for which the member has owed an answer.
    pub fn silence(&self, now: Instant) -> Duration {
        self.unanswered_since.map_or(Duration::ZERO, |since| now - since)
    }

    /// Whether only small messages reach the member. A restart can lose one large ping too.
    pub fn drops_large(&self) -> bool {
        self.large_lost > 1
    }
}

impl Table {
    /// Returns a member's newest answer, unless a request has failed since.
    pub fn answer(&self, id: u64) -> Option<&Answer> {
        self.rows.get(&id).filter(|row| row.failure.is_none())?.answer.as_ref()
    }

    /// Returns [`Table::answer`] for each member that has one.
    pub fn answers(&self) -> impl Iterator<Item = (u64, &Answer)> {
        self.rows.keys().filter_map(|id| Some((*id, self.answer(*id)?)))
    }

    /// Whether the member is known to be so far away that an early commit pays.
    pub fn is_distant(&self, id: u64) -> bool {
        self.rows.get(&id).is_some_and(|row| row.distance >= Some(DISTANT_FROM))
    }

    /// Whether the member is distant, and has space for the entry that reads would wait for.
    pub fn gains_from_notices(&self, id: u64) -> bool {
        self.is_distant(id) && self.answer(id).is_none_or(|answer| !answer.status.disk_full)
    }

    /// Returns each member's newest status, or why it doesn't answer.
    pub fn statuses(&self) -> BTreeMap<u64, Result<MemberStatus, String>> {
        let failures = self.rows.iter().filter_map(|(id, row)| Some((*id, Err(row.failure.as_ref()?.why.clone()))));
        self.answers().map(|(id, answer)| (id, Ok(answer.status.clone()))).chain(failures).collect()
    }

    /// The members to which calls keep failing, in the order of their ids.
    pub fn unreached(&self) -> Vec<u64> {
        let is_unreached = |row: &Row| row.failure.as_ref().is_some_and(|it| it.last - it.first >= UNREACHED_AFTER);
        self.rows.iter().filter(|(_, row)| is_unreached(row)).map(|(id, _)| *id).collect()
    }

    /// The last measurements of the links to the members that answered.
    pub fn links(&self) -> Vec<PeerLink> {
        let link = |(to, row): (&u64, &Row)| {
            let round_trip_us = row.round_trip?.as_micros().try_into().ok()?;
            Some(PeerLink { to: *to, round_trip_us, drops_large: row.drops_large() })
        };
        self.rows.iter().filter_map(link).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_rise_makes_a_near_member_distant() {
        let is_distant = |round_trips_us: &[u64]| {
            let mut row = Row::default();
            round_trips_us.iter().for_each(|us| row.measured(Some((Duration::from_micros(*us), true))));
            row.measured(None);
            Table { rows: [(2, row)].into() }.is_distant(2)
        };
        assert!(!is_distant(&[]) && is_distant(&[30_000]));
        assert!(!is_distant(&[30_000, 200, 9000, 9000]), "load delays pings");
        assert!(is_distant(&[&[200], &[30_000; 30][..]].concat()));
    }
}
