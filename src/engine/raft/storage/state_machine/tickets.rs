//! Answers a follower's forwarded requests from its own `apply`, which may come a round trip before
//! the leader's reply.
//!
//! The follower sends a [`Ticket`] with its requests. The leader sends it back with the entry that
//! holds them, and their place in it. That placement is never stored: if the entry is read from a
//! disk or comes in a snapshot, only the leader's reply answers.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use ringfence_consensus::{Placement, Ticket};
use ringfence_core::{Refusal, Reply};
use tokio::sync::oneshot;

use crate::storage::identity::random_id;

type Replies = Vec<Result<Reply, Refusal>>;

/// This member's open tickets. Clones share their state.
#[derive(Clone, Default)]
pub struct Tickets(Arc<Mutex<HashMap<Ticket, oneshot::Sender<Replies>>>>);

/// An open ticket. Dropping it closes the ticket.
pub struct Issued {
    pub ticket: Ticket,
    replies: oneshot::Receiver<Replies>,
    tickets: Tickets,
}

impl Tickets {
    /// Opens a ticket of this member. Its number is random, so that an entry from before a restart
    /// answers no later request.
    pub fn issue(&self, member: u64) -> Issued {
        let (ticket, (answer, replies)) = (Ticket { member, number: random_id() }, oneshot::channel());
        self.0.lock().insert(ticket, answer);
        Issued { ticket, replies, tickets: self.clone() }
    }

    /// Answers the open tickets of an applied entry.
    pub fn answer(&self, placements: &[Placement], replies: &[Result<Reply, Refusal>]) {
        for Placement { ticket, requests } in placements {
            #[cfg(madsim)]
            ringfence_probes::plant!(ReplyOfAnotherRequest => let requests = &(0..requests.len()));
            let answer = self.0.lock().remove(ticket);
            if let Some((answer, own)) = answer.zip(replies.get(requests.clone())) {
                let _ = answer.send(own.to_vec());
            }
        }
    }
}

impl Issued {
    /// Waits until this member has applied the ticket's requests, which it may never notice.
    pub async fn replies(mut self) -> Option<Replies> {
        (&mut self.replies).await.ok()
    }
}

impl Drop for Issued {
    fn drop(&mut self) {
        self.tickets.0.lock().remove(&self.ticket);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_ticket_gets_only_the_replies_in_its_place() {
        let tickets = Tickets::default();
        let [own, misplaced, dropped] = [1, 1, 1].map(|member| tickets.issue(member));
        let foreign = Ticket { member: 2, ..own.ticket };
        let placements = [(foreign, 0..1), (own.ticket, 1..3), (misplaced.ticket, 3..5)];
        let placements = placements.map(|(ticket, requests)| Placement { ticket, requests });
        let replies: Replies = (0..4).map(|revision| Ok(Reply::RevisionAdvanced { revision })).collect();
        tickets.answer(&placements, &replies);
        assert_eq!(own.replies().await.as_deref(), Some(&replies[1..3]));
        assert_eq!(misplaced.replies().await, None);
        drop(dropped);
        assert!(tickets.0.lock().is_empty());
    }
}
