//! Orders the voters for an election, so that they stand one after the other.
//!
//! The highest `leader_priority` goes first, and then the lowest id. If that voter's log is too
//! short, the next one can still win in the same term, because a higher id makes the higher vote.
//!
//! Each voter ranks itself by its own table. If two tables differ, two voters stand at once, which
//! Raft resolves.

use std::{cmp::Reverse, collections::BTreeSet};

use super::step::fit_to_lead;
use crate::leadership::table::Table;

/// A voter's place among those that can succeed a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rank {
    /// The number of voters that stand before this one.
    pub ahead: u32,
    /// The number of voters that stand at all.
    pub among: u32,
}

/// Ranks the voter `own`, which has this priority, among all `voters` but the leader. Returns
/// `None` if it isn't one of them.
pub fn rank(own: u64, priority: u32, voters: &BTreeSet<u64>, table: &Table) -> Option<Rank> {
    let rival = |id: &u64| match table.rows.get(id) {
        Some(row) if row.failure.is_some() => None,
        row => match row.and_then(|row| row.answer.as_ref()) {
            Some(answer) => fit_to_lead(&answer.status).is_ok().then_some((answer.priority, Reverse(*id))),
            None => Some((0, Reverse(*id))),
        },
    };
    let rivals = voters.iter().filter(|id| **id != own).filter_map(rival);
    let rank = rivals.fold(Rank { ahead: 0, among: 1 }, |Rank { ahead, among }, rival| Rank {
        ahead: ahead + u32::from(rival > (priority, Reverse(own))),
        among: among + 1,
    });
    voters.contains(&own).then_some(rank)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use ringfence_proto::v1::MemberStatus;

    use super::*;
    use crate::leadership::table::Answer;

    #[test]
    fn voters_that_could_lead_stand_by_priority_and_then_by_id() {
        let (now, mut table) = (Instant::now(), Table::default());
        let answer = |priority, disk_full| {
            let status = MemberStatus { disk_full, ..MemberStatus::default() };
            Ok(Answer { status, start: 1, priority, file_checks: None, asked: now, arrived: now })
        };
        for (id, outcome) in [(1, answer(5, false)), (4, answer(9, true)), (5, Err("no answer".to_owned()))] {
            table.rows.entry(id).or_default().record(now, now, outcome);
        }
        let voters = (1..=5).collect();
        assert_eq!(rank(2, 0, &voters, &table), Some(Rank { ahead: 1, among: 3 }));
        assert_eq!(rank(3, 0, &voters, &table), Some(Rank { ahead: 2, among: 3 }));
        assert_eq!(rank(2, 6, &voters, &table), Some(Rank { ahead: 0, among: 3 }));
    }
}
