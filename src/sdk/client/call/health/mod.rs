//! Decides when a call leaves a silent member.
//!
//! A member that is frozen or cut off breaks no connection, so its calls are merely slow. One rule
//! covers all calls:
//!
//! 1. A member is suspect when a short call has had no answer for `SLOW`, or when its heartbeat is
//!    late. The client checks it with a read that needs a majority.
//! 2. If the member hasn't passed after a head start, the client checks all others too.
//! 3. The call leaves if the member led and has a successor, or if another member has passed and
//!    this one still shows no life. So nothing moves while the whole cluster has no leader.
//!
//! `health_table` records what each member has shown, and `checks` lets all calls share a check.
//! `heartbeats` listens to a member for all the calls that stay open there.

mod checks;
mod heartbeats;

use std::{future::pending, sync::Arc, time::Duration};

use futures::{StreamExt as _, future::OptionFuture, stream::FuturesUnordered};
use ringfence_proto::v1::Consistency;
use tokio::time::{Instant, sleep};

use super::{backoff::Backoff, dispatcher::Dispatcher};
use crate::wire::Address;

/// A call that has had no answer for this long is slow.
const SLOW: Duration = Duration::from_millis(150);
/// The suspect's time, beyond its fastest check, before the others are asked. By default, no
/// election begins sooner.
const HEAD_START: Duration = Duration::from_millis(150);
/// The only check so far may have waited for an election, which says nothing about the network.
const HEAD_START_EXTRA_MAX: Duration = Duration::from_millis(250);
/// The suspect gets as much time again as another member took to pass, within these bounds. After
/// an election, all members pass at about the same time.
const GRACE_MIN: Duration = Duration::from_millis(100);
const GRACE_MAX: Duration = Duration::from_secs(1);
/// The longest pause between two checks in an outage.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A write that can't be repeated waits this long for a sign of life from a deposed leader. With
/// the election before it, that outlasts the pauses that must fail no call.
const LAST_CHANCE: Duration = Duration::from_millis(1200);

/// The risk that a call takes by leaving its member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stake {
    /// The call goes on at another member.
    Nothing,
    /// The call has no attempt left, so it leaves only a deposed leader.
    LastAttempt,
    /// Only this member can report the write's outcome, so the write stays while it answers at all.
    Outcome,
}

/// The signs of life that keep a call at a suspect that hasn't passed its check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Life {
    /// Any answer or transfer: the member is only busy.
    Answers,
    /// Only a transfer that holds up the check. A member that is cut off answers too, but never
    /// learns what the call waits for.
    Transfer,
    /// The call stays unless the member has a successor.
    Presumed,
}

impl Dispatcher {
    /// Waits until a short call that has just begun should leave this member. Later calls avoid the
    /// member. Cancel safe.
    pub(super) async fn goes_silent(self: &Arc<Self>, address: &Address, stake: Stake) {
        let led = self.term_of_leader(address);
        if led.is_none() && stake != Stake::Nothing {
            return pending().await;
        }
        sleep(SLOW).await;
        // Few calls get here, so boxing keeps the futures of all others small.
        Box::pin(async {
            let life = if stake == Stake::Nothing { Life::Answers } else { Life::Presumed };
            let mut pauses = Backoff::between(SLOW, PAUSE_MAX);
            while !self.is_lost(address, Instant::now() - SLOW, led, life).await {
                sleep(pauses.ceiling()).await;
            }
            self.rest(address);
            if stake == Stake::Outcome && self.is_awake(address).await {
                pending().await
            }
        })
        .await;
    }

    async fn is_awake(&self, address: &Address) -> bool {
        // An upload would hold up the question.
        self.member(address).has_uploads() || self.ask_members(address, Consistency::Stale, LAST_CHANCE).await.is_ok()
    }

    /// Judges a member that has been silent since `since`. `led` is the term in which it led, as
    /// far as the client knew then. Returns false once the member has shown a majority.
    async fn is_lost(self: &Arc<Self>, address: &Address, since: Instant, led: Option<u64>, life: Life) -> bool {
        let record = self.record(address);
        let passes = async {
            while !self.shows_majority(address, since).await {
                pause_in_outage(since).await;
            }
        };
        let is_outlived = async {
            sleep(HEAD_START + record.results().fastest_check.unwrap_or_default().min(HEAD_START_EXTRA_MAX)).await;
            tokio::select! {
                biased;
                Some(()) = OptionFuture::from(led.map(|term| self.succeeded(address, term))) => {}
                () = self.outlived(address, since, life) => {}
            }
        };
        tokio::select! {
            biased;
            () = passes => false,
            () = is_outlived => !record.has_passed_since(since),
        }
    }

    /// Waits until another member passes its check while this one shows no life. Later calls prefer
    /// that member. The checks also tell the client who leads.
    async fn outlived(self: &Arc<Self>, address: &Address, since: Instant, life: Life) {
        let mut quiet_since = since;
        loop {
            let asked = Instant::now();
            if let Some(other) = self.first_to_pass(address, asked).await {
                sleep(asked.elapsed().clamp(GRACE_MIN, GRACE_MAX)).await;
                if !self.shows_life(address, quiet_since, life) {
                    tracing::debug!(%address, %other, "a member is silent, and another has a majority");
                    return self.prefer(&other);
                }
            }
            quiet_since = Instant::now();
            pause_in_outage(since).await;
        }
    }

    /// Checks all other members at once, so that the timeouts of dead members don't add up.
    async fn first_to_pass(self: &Arc<Self>, suspect: &Address, since: Instant) -> Option<Address> {
        let check = |other: Address| async move { self.shows_majority(&other, since).await.then_some(other) };
        let others = self.addresses().into_iter().filter(|other| other != suspect);
        let mut checks: FuturesUnordered<_> = others.map(check).collect();
        while let Some(checked) = checks.next().await {
            if checked.is_some() {
                return checked;
            }
        }
        None
    }

    fn shows_life(&self, address: &Address, since: Instant, life: Life) -> bool {
        let (member, record) = (self.member(address), self.record(address));
        let transfers = member.progress.is_within(since.elapsed());
        record.has_passed_since(since)
            || match life {
                Life::Answers => transfers || member.has_uploads() || self.answered_within(address, since.elapsed()),
                Life::Transfer => transfers && !record.has_failed_since(since),
                Life::Presumed => true,
            }
    }
}

/// Pauses for longer, the longer the silence has lasted. A check itself waits for an election.
async fn pause_in_outage(since: Instant) {
    sleep((since.elapsed() / 8).min(PAUSE_MAX)).await;
}
