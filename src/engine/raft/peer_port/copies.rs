//! Lets each forwarded batch into the log at most once.
//!
//! A follower sends a batch again, with the same ticket, if its connection breaks. A proxy may
//! still deliver the first copy, however late. So the leader admits one copy of each ticket. Each
//! request also lists its sender's earlier tickets that are still open, and the leader refuses all
//! other earlier ones. That bounds its memory, and stops a batch that its sender has given up.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use ringfence_consensus::Ticket;

use crate::assertions::assert_in_tests;

/// The tickets that this member has seen in the newest term that any of them named.
#[derive(Default)]
pub struct Copies(Mutex<Term>);

#[derive(Default)]
struct Term {
    number: u64,
    /// By the sender's member id and process.
    senders: BTreeMap<(u64, u64), Sender>,
}

#[derive(Default)]
struct Sender {
    newest: u64,
    /// The open tickets below `newest` of which no copy has arrived.
    awaited: BTreeSet<u64>,
}

impl Copies {
    /// Whether this copy may be proposed. `earlier` says how far each open ticket of the process
    /// `run` lies below this one.
    pub fn admits(&self, ticket: Ticket, run: u64, earlier: &[u64]) -> bool {
        #[cfg(madsim)]
        ringfence_probes::plant!(EveryCopyAdmitted => return true);
        let mut term = self.0.lock();
        // The proposer refuses the tickets of a former term, and says so with certainty.
        if ticket.term == 0 || ticket.term < term.number {
            return true;
        }
        if ticket.term > term.number {
            *term = Term { number: ticket.term, ..Term::default() };
        }
        let Sender { newest, awaited } = term.senders.entry((ticket.member, run)).or_default();
        let open: BTreeSet<u64> = earlier.iter().map(|below| ticket.number.saturating_sub(*below)).collect();
        let is_first = ticket.number > *newest || awaited.remove(&ticket.number);
        awaited.retain(|number| *number > ticket.number || open.contains(number));
        awaited.extend(open.into_iter().filter(|number| number > newest));
        *newest = ticket.number.max(*newest);
        assert_in_tests!(awaited.last().is_none_or(|last| last < newest), "an awaited ticket isn't an earlier one");
        assert_in_tests!(!awaited.contains(&ticket.number), "a ticket is still awaited after its copy has arrived");
        is_first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticket(number: u64) -> Ticket {
        Ticket { member: 2, number, term: 5 }
    }

    #[test]
    fn one_copy_of_each_open_ticket_is_admitted_in_any_order() {
        let copies = Copies::default();
        assert!(copies.admits(ticket(13), 10, &[2, 1]));
        assert!(copies.admits(ticket(11), 10, &[]));
        assert!(copies.admits(ticket(14), 10, &[3, 2, 1]));
        assert!(copies.admits(ticket(12), 10, &[1]));
        assert!((11..=14).all(|number| !copies.admits(ticket(number), 10, &[1])));
    }

    #[test]
    fn a_ticket_is_refused_once_its_sender_has_closed_it() {
        let copies = Copies::default();
        assert!(copies.admits(ticket(13), 10, &[2]));
        assert!(!copies.admits(ticket(12), 10, &[1]));
        assert!(copies.admits(ticket(14), 10, &[]));
        assert!(!copies.admits(ticket(11), 10, &[]));
    }

    #[test]
    fn only_the_tickets_of_the_newest_term_are_counted() {
        let copies = Copies::default();
        let twice = |term| [(); 2].map(|()| copies.admits(Ticket { term, ..ticket(11) }, 10, &[]));
        assert_eq!(twice(0), [true, true], "nobody resends an unchecked ticket");
        assert_eq!(twice(5), [true, false]);
        assert_eq!(twice(6), [true, false]);
        assert_eq!(twice(5), [true, true], "the proposer refuses these");
        assert_eq!(twice(6), [false, false]);
    }

    #[test]
    fn a_late_ticket_closes_no_later_one() {
        let copies = Copies::default();
        assert!(copies.admits(ticket(13), 10, &[2, 1]));
        assert!(copies.admits(ticket(11), 10, &[]));
        assert!(copies.admits(ticket(12), 10, &[]));
    }

    #[test]
    fn a_restarted_sender_begins_anew_and_its_former_copies_stay_refused() {
        let copies = Copies::default();
        assert!(copies.admits(ticket(21), 20, &[]));
        assert!(copies.admits(ticket(11), 10, &[]));
        assert!(!copies.admits(ticket(21), 20, &[]));
    }
}
