//! Keeps the placements of entries that have left the cache, because the disk doesn't store them.
//!
//! Large writes push an entry out of the cache even before it is applied, and a follower may lag.
//! Without its placements, such an entry would leave the fate of all open tickets in doubt.

use std::collections::VecDeque;

use ringfence_consensus::Placement;

use crate::types::{LogEntry, LogId, Payload};

/// That is several seconds of a busy log, and so longer than any write waits for its fate.
const ENTRIES_MAX: usize = 8192;

/// The newest evicted entries' placements, in the log's order.
#[derive(Default)]
pub struct Placements(VecDeque<(LogId, Vec<Placement>)>);

impl Placements {
    /// Keeps the placements of the next evicted entry.
    pub fn keep(&mut self, entry: LogEntry) {
        let Payload::Normal(proposal) = entry.payload else { return };
        if self.0.len() == ENTRIES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((entry.log_id, proposal.placements));
    }

    /// Forgets the entry at `from` and all later ones.
    pub fn truncate(&mut self, from: u64) {
        self.0.truncate(self.0.partition_point(|(id, _)| id.index < from));
    }

    /// Gives an entry from the disk its placements back, if they are kept.
    pub fn restore(&self, entry: &mut LogEntry) {
        let kept = self.0.get(self.0.partition_point(|(id, _)| id.index < entry.log_id.index));
        if let (Some((id, placements)), Payload::Normal(proposal)) = (kept, &mut entry.payload)
            && *id == entry.log_id
        {
            proposal.placements.clone_from(placements);
        }
    }
}

#[cfg(test)]
mod tests {
    use ringfence_consensus::Ticket;
    use ringfence_core::Entry;

    use super::*;
    use crate::{tests::fixtures::log_id, types::Proposal};

    fn entry(term: u64, index: u64, tickets: &[u64]) -> LogEntry {
        let place = |number: &u64| Placement { ticket: Ticket { member: 1, number: *number, term }, requests: 0..0 };
        let placements = tickets.iter().map(place).collect();
        let proposal = Proposal { placements, ..Proposal::new(&Entry::default()).unwrap() };
        LogEntry { log_id: log_id(term, index), payload: Payload::Normal(proposal) }
    }

    fn restored(kept: &Placements, term: u64, index: u64) -> Vec<u64> {
        let mut read = entry(term, index, &[]);
        kept.restore(&mut read);
        let Payload::Normal(proposal) = read.payload else { unreachable!() };
        proposal.placements.iter().map(|placed| placed.ticket.number).collect()
    }

    #[test]
    fn an_entry_gets_only_its_own_placements_back() {
        let mut kept = Placements::default();
        (1..=3).for_each(|index| kept.keep(entry(1, index, &[index, 9])));
        assert_eq!(restored(&kept, 1, 2), [2, 9]);
        assert!(restored(&kept, 2, 2).is_empty(), "another leader made this entry");
        kept.truncate(2);
        kept.keep(entry(2, 2, &[7]));
        assert_eq!(
            [restored(&kept, 1, 1), restored(&kept, 2, 2), restored(&kept, 1, 3)],
            [vec![1, 9], vec![7], vec![]]
        );
    }

    #[test]
    fn the_oldest_placements_are_forgotten() {
        let mut kept = Placements::default();
        (1..=ENTRIES_MAX as u64 + 1).for_each(|index| kept.keep(entry(1, index, &[index])));
        assert_eq!([restored(&kept, 1, 1), restored(&kept, 1, 2)], [vec![], vec![2]]);
    }
}
