//! The keys and claims below `NAME~calls/`, and their meaning.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ringfence_client::{KeyValue, LockDescription, Revision, SessionId};
use serde::{Deserialize, Serialize};

pub(super) const CALLING: &str = "calling";
pub(super) const FORCED: &str = "forced";
pub(super) const OPEN: &str = "open";
pub(super) const PROBE: &str = "probe";
pub(super) const RATE: &str = "rate";
pub(super) const SLOTS: &str = "slots";
pub(super) const VERDICT: &str = "verdict";

/// An operator's override of the breaker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Force {
    /// No call passes.
    Open,
    /// Calls pass no matter how many of them fail. The limits still apply.
    Closed,
    /// There is no override.
    #[default]
    Auto,
}

/// The fleet's breaker and limits, from [`Upstream::status`](super::Upstream::status).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpstreamStatus {
    /// The operator's override.
    pub forced: Force,
    /// The reason given for the override.
    pub reason: String,
    /// Whether the callers have opened the fleet's breaker.
    pub is_open: bool,
    /// The number of processes that have made enough recent calls to vote.
    pub callers: usize,
    /// The number of processes that vote to open the breaker.
    pub votes: usize,
    /// The limit on concurrent calls, if a process has set one.
    pub at_once: Option<u32>,
    /// The number of calls that hold an `at_once` slot.
    pub in_flight: u64,
    /// The lowest rate limit that any live process has set.
    pub per_second: Option<u32>,
}

#[derive(Default, Serialize, Deserialize)]
struct Switch {
    state: Force,
    #[serde(default)]
    reason: String,
}

/// The value of a claim on `calling`.
#[derive(Deserialize)]
struct Calling {
    replaces: Vec<SessionId>,
}

#[derive(Deserialize)]
struct Part {
    per_second: u32,
}

/// The fleet's last decision to open or close its breaker. The revision is 0 before the first
/// decision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Verdict {
    pub is_open: bool,
    pub revision: Revision,
}

pub(super) fn key(name: &str, part: &str) -> String {
    format!("{name}~calls/{part}")
}

pub(super) fn forced_record(state: Force, reason: &str) -> Option<Vec<u8>> {
    serde_json::to_vec(&Switch { state, reason: reason.to_owned() }).ok().filter(|_| state != Force::Auto)
}

/// Encodes a verdict. The open and the closed record have the same size, so that the breaker can
/// close even while the cluster's state is full.
pub(super) fn verdict_record(is_open: bool) -> &'static str {
    if is_open { r#"{ "state":"open" }"# } else { r#"{"state":"closed"}"# }
}

/// Encodes a vote. The vote names the verdict that it aims to replace, so that it isn't counted
/// against a later verdict.
pub(super) fn vote_record(verdict: Revision) -> String {
    format!(r#"{{"verdict":{verdict}}}"#)
}

/// Names the sessions that a caller has lost, so that no process counts their claims.
pub(super) fn calling_record(lost: &[SessionId]) -> String {
    serde_json::json!({ "replaces": lost }).to_string()
}

pub(super) fn part_record(per_second: u32) -> String {
    format!(r#"{{"per_second":{per_second}}}"#)
}

/// A copy of the keys of one upstream.
pub(super) struct Records {
    name: String,
    keys: BTreeMap<Bytes, KeyValue>,
    pub revision: Revision,
}

impl Records {
    pub fn new(name: &str) -> Self {
        Self { name: name.to_owned(), keys: BTreeMap::new(), revision: 0 }
    }

    pub fn extend(&mut self, kvs: impl IntoIterator<Item = KeyValue>) {
        self.keys.extend(kvs.into_iter().map(|kv| (kv.key.clone(), kv)));
    }

    pub fn remove(&mut self, key: &[u8]) {
        self.keys.remove(key);
    }

    /// Whether a claim that was granted has been released since, for example by force.
    pub fn has_lost(&self, claim: &ringfence_client::Claim) -> bool {
        self.revision >= claim.token && self.keys.get(&claim.key).is_none_or(|kv| kv.create_revision != claim.token)
    }

    pub fn claims(&self, lock: &str) -> impl Iterator<Item = &KeyValue> {
        let lock = key(&self.name, lock);
        let below = Bytes::from(format!("{lock}/"))..Bytes::from(format!("{lock}0"));
        self.keys.range(below).map(|(_, kv)| kv).filter(|kv| kv.claim)
    }

    fn switch(&self, part: &str) -> (Switch, Revision) {
        let Some(kv) = self.keys.get(key(&self.name, part).as_bytes()) else { return Default::default() };
        let unreadable = |error| Switch { state: Force::Auto, reason: format!("the record is unreadable: {error}") };
        (serde_json::from_slice(&kv.value).unwrap_or_else(unreadable), kv.mod_revision)
    }

    pub fn forced(&self) -> Force {
        self.switch(FORCED).0.state
    }

    pub fn verdict(&self) -> Verdict {
        let (switch, revision) = self.switch(VERDICT);
        Verdict { is_open: switch.state == Force::Open, revision }
    }

    /// The claims on a lock, without those of sessions that their process has replaced.
    fn current_claims(&self, lock: &str) -> impl Iterator<Item = &KeyValue> {
        let callers = self.claims(CALLING).filter_map(|kv| serde_json::from_slice::<Calling>(&kv.value).ok());
        let lost: BTreeSet<_> = callers.flat_map(|caller| caller.replaces).collect();
        self.claims(lock).filter(move |kv| kv.session.is_none_or(|session| !lost.contains(&session)))
    }

    /// Returns the number of votes against this verdict, and the number of calling processes.
    fn tally(&self, verdict: Revision) -> (usize, usize) {
        let vote = vote_record(verdict);
        let votes: BTreeSet<_> = self.current_claims(OPEN).filter(|kv| kv.value == vote).map(|kv| kv.session).collect();
        let callers: BTreeSet<_> =
            self.current_claims(CALLING).chain(self.current_claims(OPEN)).map(|kv| kv.session).collect();
        (votes.len(), callers.len())
    }

    pub fn has_majority_against(&self, verdict: Revision) -> bool {
        let (votes, callers) = self.tally(verdict);
        #[cfg(madsim)]
        ringfence_probes::plant!(OneVoteOpens => return votes >= 1);
        votes >= 2 && votes * 2 > callers
    }

    pub fn lowest_rate(&self) -> Option<u32> {
        let values: BTreeSet<_> = self.claims(RATE).map(|kv| &kv.value[..]).collect();
        let parts = values.into_iter().filter_map(|value| serde_json::from_slice::<Part>(value).ok());
        parts.map(|part| part.per_second.max(1)).min()
    }

    pub fn status(&self, slots: &LockDescription) -> UpstreamStatus {
        let (Switch { state: forced, reason }, _) = self.switch(FORCED);
        let verdict = self.verdict();
        UpstreamStatus {
            forced,
            reason,
            is_open: verdict.is_open,
            callers: self.tally(verdict.revision).1,
            votes: self.current_claims(OPEN).count(),
            at_once: slots.permits,
            in_flight: slots.owning,
            per_second: self.lowest_rate(),
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    fn vote(session: SessionId) -> KeyValue {
        let mut kv = KeyValue::default();
        kv.key = format!("{}/{session}", key("shop", OPEN)).into();
        (kv.value, kv.session, kv.claim) = (vote_record(0).into(), Some(session), true);
        kv
    }

    #[test]
    fn the_vote_of_a_lost_session_makes_no_majority() {
        let mut records = Records::new("shop");
        records.extend([vote(1), vote(2)]);
        assert!(records.has_majority_against(0));
        let mut calling = vote(2);
        (calling.key, calling.value) = (format!("{}/2", key("shop", CALLING)).into(), calling_record(&[1]).into());
        records.extend([calling]);
        assert_eq!(records.tally(0), (1, 1));
        assert!(!records.has_majority_against(0));
        records.extend([vote(3)]);
        assert!(records.has_majority_against(0));
    }
}
