//! Lets a restored cluster wait out the locks that its backup lacks.
//!
//! The old cluster granted locks after the backup, and their holders may still work. No holder
//! trusts its lock for longer than its TTL. So the state records the longest TTL that any holder
//! has had, and a restored state grants nothing until that time has passed.
//!
//! Most protocols store locks as ordinary keys or nodes. So every write waits that could take a
//! lock, which is any that creates or changes a key.

use crate::command::{Command, Op, Txn};
use crate::hash::Digest;
use crate::levels::LEVEL_HOLDERS;
use crate::refusal::Refusal;
use crate::sessions::holders::{Holders, key_holder_ttl_ms};
use crate::state::State;
use crate::step::Step;

/// Identifies this module's effect in the running hash. [`Step`] defines further tags.
const TAG_TTL: u8 = 100;

impl Step<'_> {
    pub fn note_holder(&mut self, ttl_ms: u64) {
        if ttl_ms > self.state.holders.ttl_ms_max && self.state.level >= LEVEL_HOLDERS {
            self.state.holders.ttl_ms_max = ttl_ms;
            self.digest.tag(TAG_TTL).number(ttl_ms);
        }
    }
}

impl State {
    /// The longest TTL of a holder since the cluster has had [`LEVEL_HOLDERS`].
    pub fn recorded_holder_ttl_ms(&self) -> u64 {
        self.holders.ttl_ms_max
    }

    /// The longest TTL among the recorded and the present holders. Reads all keys that have a TTL.
    pub fn holder_ttl_ms(&self) -> u64 {
        let bound = self.sessions.iter().flat_map(|(_, session)| {
            session.keys.with_tokens().map(|(_, token)| session.holder_ttl_ms(token.is_some()))
        });
        let expiring = self.ends.iter().map(|(_, end_ms)| key_holder_ttl_ms(end_ms.saturating_sub(self.clock_ms)));
        bound.chain(expiring).fold(self.holders.ttl_ms_max, u64::max)
    }

    /// Makes a restored state grant nothing for `wait_ms`. `ttl_ms_max` is the old cluster's
    /// longest TTL, whose holders may move to this one.
    ///
    /// # Panics
    /// If the state is below [`LEVEL_HOLDERS`].
    pub fn await_unknown_holders(&mut self, ttl_ms_max: u64, wait_ms: u64) {
        assert!(self.level >= LEVEL_HOLDERS, "a snapshot of this level would lose the wait");
        self.holders = Holders { ttl_ms_max, wait_ends_ms: self.clock_ms.saturating_add(wait_ms) };
        self.hash = Digest::default().tag(TAG_TTL).number(ttl_ms_max).number(wait_ms).chain(self.hash);
    }

    /// How much longer a restored cluster grants nothing; 0 if it doesn't wait.
    pub fn restore_wait_ms(&self) -> u64 {
        self.holders.wait_ends_ms.saturating_sub(self.clock_ms)
    }

    /// Refuses a command that could take a lock while this state waits.
    pub(crate) fn admit_after_restore(&self, command: &Command) -> Result<(), Refusal> {
        let left_ms = self.restore_wait_ms();
        #[cfg(madsim)]
        ringfence_probes::plant!(RestoreGrantsAtOnce => let left_ms = 0);
        if left_ms > 0 && self.may_grant(command) { Err(Refusal::AfterRestore { left_ms }) } else { Ok(()) }
    }

    /// A restore has removed all waiters, so the end of a claim grants nothing.
    fn may_grant(&self, command: &Command) -> bool {
        match command {
            // An unlock that leaves a key behind waits too, because that key could be a lock.
            Command::Txn(txn) => has_put(txn),
            Command::Tree(_) => true,
            // An owner may ask for its claim again.
            Command::Claim(claim) => {
                self.claim_of(&self.own_claim_key(&claim.name, claim.session, &claim.suffix)).is_none()
            }
            Command::Compact { .. }
            | Command::OpenSession(_)
            | Command::RenewSessions { .. }
            | Command::AttachSession { .. }
            | Command::AdoptSession { .. }
            | Command::CloseSession { .. }
            | Command::Withdraw(_)
            | Command::Requeue(_)
            | Command::Release { .. }
            | Command::ForceRelease { .. }
            | Command::SetPermits { .. }
            | Command::Proclaim { .. }
            | Command::AdvanceRevision { .. }
            | Command::ChangeAccess(_)
            | Command::RaiseLevel { .. }
            | Command::SetInstance { .. } => false,
        }
    }
}

fn has_put(txn: &Txn) -> bool {
    txn.then.iter().chain(&txn.otherwise).any(|op| match op {
        Op::Put(_) => true,
        Op::Txn(inner) => has_put(inner),
        Op::Delete(_) | Op::Range(_) | Op::End(_) => false,
    })
}
