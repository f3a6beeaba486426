//! Notices that a silent leader has a successor.
//!
//! A frozen or partitioned leader breaks no connection, so its calls are merely slow. A slow call
//! first checks whether the leader still has a majority. Until that shows, the call asks the other
//! members who leads. All of a client's slow calls share these questions.

use std::{future::pending, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use ringfence_proto::v1::Consistency;
use tokio::time::{Instant, sleep, sleep_until};

use super::{dispatcher::Dispatcher, plan::Safety};
use crate::wire::Address;

/// A call that has had no answer for this long checks the leader.
const SLOW: Duration = Duration::from_millis(150);
/// The time for that check before the others are asked. By default, no election begins sooner.
const HEAD_START: Duration = Duration::from_millis(150);
/// The pause between two rounds of questions.
const ROUND_PAUSE: Duration = Duration::from_millis(100);
/// A round waits this long for members that don't answer.
const ROUND_TIME: Duration = Duration::from_millis(400);
/// A call stops asking after this long. The timeouts and health checks then take over.
const SEARCH_TIME: Duration = Duration::from_secs(3);
/// A write that can't be repeated waits this long for a sign of life from a deposed leader. With
/// the election before it, that outlasts the pauses that must fail no call.
const LAST_CHANCE: Duration = Duration::from_millis(1200);

impl Dispatcher {
    /// Waits until an attempt that has just begun should leave a deposed leader. Only that member
    /// can report the outcome of a write that can't be repeated, so such a write stays if the
    /// member answers anything. Cancel safe.
    pub(super) async fn abandoned_for_successor(&self, address: &Address, safety: Safety) {
        self.deposed(address).await;
        if safety == Safety::Once && Box::pin(self.is_awake(address)).await {
            pending().await
        }
    }

    async fn is_awake(&self, address: &Address) -> bool {
        // An upload would hold up the question.
        self.member(address).has_uploads() || self.ask_members(address, Consistency::Stale, LAST_CHANCE).await.is_ok()
    }

    /// Waits until a call that has just begun at this member finds that the member has lost the
    /// lead. That never happens at a follower, or at a leader that shows a majority. Later calls
    /// avoid the member. Cancel safe.
    pub(crate) async fn deposed(&self, address: &Address) {
        let Some(term) = self.term_of_leader(address) else { return pending().await };
        sleep(SLOW).await;
        // Few calls get here, so boxing keeps the futures of all others small.
        if !Box::pin(self.finds_successor(address, term)).await {
            return pending().await;
        }
        self.rest(address);
    }

    async fn finds_successor(&self, leader: &Address, term: u64) -> bool {
        if self.possible_successors(leader).is_empty() {
            return false;
        }
        let member = self.member(leader);
        let asking = async {
            sleep(HEAD_START).await;
            loop {
                self.ask_who_leads(leader).await;
            }
        };
        tokio::select! {
            biased;
            true = self.shows_majority(&member, SEARCH_TIME) => false,
            () = self.succeeded(leader, term) => true,
            () = sleep(SEARCH_TIME) => false,
            never = asking => never,
        }
    }

    fn possible_successors(&self, leader: &Address) -> Vec<Address> {
        self.addresses().into_iter().filter(|other| other != leader && self.was_listed(other)).collect()
    }

    /// Asks all members but the silent leader, once the last round's pause is over.
    async fn ask_who_leads(&self, silent: &Address) {
        let local = self.local();
        let mut next_round = local.next_round.lock().await;
        if let Some(due) = *next_round {
            sleep_until(due).await;
        }
        *next_round = Some(Instant::now() + ROUND_PAUSE);
        let ask = |other: Address| async move { self.ask_members(&other, Consistency::Stale, ROUND_TIME).await };
        let mut answers: FuturesUnordered<_> = self.possible_successors(silent).into_iter().map(ask).collect();
        while let Some(answer) = answers.next().await {
            // One member that knows no leader must not make the client forget a healthy one.
            if let Some(answer) = answer.ok().filter(|answer| answer.leader != 0) {
                self.learn(answer);
            }
        }
    }
}
