//! Converts an ended claim to its message, and explains its end. The words say only what the
//! cluster observed, or the holder reported.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use ringfence_core::{Revision, SessionId, Token, tree::path_of};
use ringfence_proto::v1::{Period, RecordedHold};

use crate::{
    ended::{Ending, Hold},
    observe::description,
};

/// A member notices an outage about an election timeout after it began.
pub const NOTICE_MS: u64 = 1000;
/// After an outage, a client needs a moment to reconnect before it can release.
const RECONNECT_MS: u64 = 5000;
/// A hold that ends later than this after an outage isn't related to it, whatever its TTL.
pub const AFTERMATH_MS_MAX: u64 = 120_000;

pub const GAVE_UP: &str = "gave_up";

/// Identifies a hold on every member, and sorts holds by their ends. The present ones come last.
pub type Key = (Revision, Token, Bytes);

pub fn key(hold: &RecordedHold) -> Key {
    (if hold.ended.is_empty() { Revision::MAX } else { hold.revision }, hold.token, hold.name.clone())
}

/// The memory of a hold in the archive, in bytes.
pub fn weight(hold: &RecordedHold) -> usize {
    size_of::<(Key, RecordedHold)>() + hold.encoded_len()
}

/// Whether the record is that of a ZooKeeper node, and not of a claim.
pub fn is_node(hold: &RecordedHold) -> bool {
    hold.claimed_wall_ms == 0 && path_of(&hold.name).is_some()
}

pub fn of(hold: &Hold<&[u8]>) -> RecordedHold {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let ended = match hold.ending {
        Ending::Released => "released",
        Ending::Deleted => "deleted",
        Ending::Forced => "forced",
        Ending::Expired => "expired",
        Ending::Closed | Ending::ClosedByForce => "closed",
        Ending::GaveUp => GAVE_UP,
    };
    RecordedHold {
        name: Bytes::copy_from_slice(hold.name),
        token: hold.token,
        session_id: hold.session.0,
        session_owner: text(hold.owner),
        user: text(hold.user),
        ttl_ms: hold.ttl_ms,
        claimed_wall_ms: hold.claimed_wall_ms,
        granted_wall_ms: hold.granted_wall_ms.unwrap_or(0),
        ended_wall_ms: hold.ended_wall_ms,
        revision: hold.revision,
        ended: ended.to_owned(),
        lost: hold.is_lost(),
        // Version 0.5.0 says "`by` released it" of an unknown ending, or blames an operator.
        by: text(if hold.ending == Ending::GaveUp { b"its holder" } else { hold.by }),
        holder: description::holder(&text(hold.owner), hold.session, hold.value),
        reason: text(hold.reason),
        outcome: hold.outcome,
        is_public_node: hold.is_public_node,
        ..RecordedHold::default()
    }
}

/// Spans of time: each one's end by its start.
#[derive(Clone, Default)]
pub struct Periods(BTreeMap<u64, u64>);

impl Periods {
    /// Beyond this number, the oldest period is dropped.
    const MAX: usize = 1000;

    /// Adds or extends a period, and returns whether that changed anything.
    pub fn add(&mut self, period: Period) -> bool {
        let end = self.0.entry(period.from_wall_ms).or_default();
        let is_news = *end < period.to_wall_ms;
        *end = period.to_wall_ms.max(*end);
        if self.0.len() > Self::MAX {
            self.0.pop_first();
        }
        is_news
    }

    pub fn has(&self, period: &Period) -> bool {
        self.0.get(&period.from_wall_ms) >= Some(&period.to_wall_ms)
    }

    /// Lists the periods that ended at this time or later, oldest first.
    pub fn since(&self, wall_ms: u64) -> impl DoubleEndedIterator<Item = Period> {
        self.0.iter().map(period).filter(move |period| period.to_wall_ms >= wall_ms)
    }

    /// Finds the longest outage that began during a hold, and after which the hold didn't last for
    /// much more than a lease.
    pub fn outage_near(&self, granted_wall_ms: u64, ended_wall_ms: u64, ttl_ms: u64) -> Option<Period> {
        let aftermath_ms = ttl_ms.saturating_add(RECONNECT_MS).min(AFTERMATH_MS_MAX);
        let earlier = self.0.range(..=ended_wall_ms.saturating_add(NOTICE_MS)).rev().map(period);
        let near = earlier.take_while(|outage| outage.to_wall_ms.saturating_add(aftermath_ms) >= ended_wall_ms);
        near.filter(|outage| granted_wall_ms <= outage.from_wall_ms.saturating_add(NOTICE_MS)).max_by_key(length_ms)
    }
}

fn period((from, to): (&u64, &u64)) -> Period {
    Period { from_wall_ms: *from, to_wall_ms: *to }
}

pub fn length_ms(period: &Period) -> u64 {
    period.to_wall_ms.saturating_sub(period.from_wall_ms)
}

/// The difference of the two times as people see them, in whole seconds.
pub fn length_s(period: &Period) -> u64 {
    (period.to_wall_ms / 1000).saturating_sub(period.from_wall_ms / 1000)
}

/// Whether a holder's own lease can have run out in this outage. Clients renew after a third of the
/// TTL, and stop their work somewhat before its end.
pub fn outlasts_lease(outage: &Period, ttl_ms: u64) -> bool {
    length_ms(outage).saturating_add(NOTICE_MS) >= ttl_ms / 2
}

/// Fills in the fields that aren't stored: the outage beside the hold, and the words.
pub fn explain(hold: &mut RecordedHold, outages: &Periods) {
    hold.outage = outages.outage_near(hold.granted_wall_ms, hold.ended_wall_ms, hold.ttl_ms);
    if hold.holder.is_empty() {
        hold.holder = description::holder(&hold.session_owner, SessionId(hold.session_id), &[]);
    }
    if hold.ended == GAVE_UP {
        hold.by.clone_from(&hold.user);
    }
    hold.explanation = match hold.outage.filter(|outage| outlasts_lease(outage, hold.ttl_ms)) {
        _ if hold.ended.is_empty() && is_node(hold) => "owns the node".to_owned(),
        _ if hold.ended.is_empty() => "holds it".to_owned(),
        _ if hold.lost => format!("lost: {}", cause(hold)),
        _ if let Some(verdict) = hold.verdict() => outcome(hold, verdict),
        _ if is_node(hold) => "its client closed the session".to_owned(),
        Some(outage) => format!("perhaps lost: released {}, with a TTL of {}", after(&outage), seconds(hold.ttl_ms)),
        None => "released".to_owned(),
    };
}

fn outcome(hold: &RecordedHold, verdict: &str) -> String {
    let outcome = hold.outcome.unwrap_or_default();
    let detail = match (outcome.exit_code(), outcome.signal()) {
        (Some(code @ 1..), _) => format!(": exit code {code}"),
        (_, Some(signal)) => format!(": signal {signal}"),
        _ => String::new(),
    };
    let stopped = if hold.reason.is_empty() { String::new() } else { format!("; its holder stopped {}", hold.reason) };
    format!("{verdict} after {}{detail}{stopped}", length(hold.ended_wall_ms.saturating_sub(hold.granted_wall_ms)))
}

fn length(ms: u64) -> String {
    match ms / 1000 {
        ..60 => seconds(ms),
        whole @ ..3600 => format!("{} min {} s", whole / 60, whole % 60),
        whole => format!("{} h {} min", whole / 3600, whole / 60 % 60),
    }
}

fn after(outage: &Period) -> String {
    format!("after an outage of {} s", length_s(outage))
}

/// Says why a hold was lost.
pub fn cause(hold: &RecordedHold) -> String {
    let actor = if hold.by.is_empty() { "an operator" } else { &hold.by };
    let outage = hold.outage.map(|outage| format!(", {}", after(&outage))).unwrap_or_default();
    let reason = if hold.reason.is_empty() { String::new() } else { format!(" (\"{}\")", hold.reason) };
    let ttl = seconds(hold.ttl_ms);
    match (hold.ended.as_str(), hold.reason.as_str()) {
        ("expired", _) if is_node(hold) => format!("its session expired, with a timeout of {ttl}{outage}"),
        ("expired", _) => format!("no renewal arrived for {ttl}{outage}"),
        (GAVE_UP, "unrenewed") => {
            format!("the holder gave up, with no renewal confirmed within its TTL of {ttl}{outage}")
        }
        (GAVE_UP, "max-hold") => "the holder gave up at its longest hold".to_owned(),
        (GAVE_UP, "max-idle") => "the holder gave up, because its work made no progress".to_owned(),
        (GAVE_UP, "stale-token") => "the holder gave up, because a resource had seen a higher token".to_owned(),
        (GAVE_UP, _) => format!("the holder gave up{reason}{outage}"),
        ("closed", _) => format!("{actor} closed its session{reason}"),
        ("deleted", _) => format!("{actor} deleted its key"),
        _ => format!("{actor} released it{reason}"),
    }
}

fn seconds(ms: u64) -> String {
    format!("{} s", ms as f64 / 1000.0)
}
