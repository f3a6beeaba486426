//! Converts an ended claim to its message, and explains its end. The words say only what the
//! cluster observed.

use std::collections::BTreeMap;

use bytes::Bytes;
use ringfence_core::{Revision, SessionId, Token};
use ringfence_proto::v1::{Period, RecordedHold};

use crate::{
    ended::{Ending, Hold},
    observe::description::Described,
};

/// A member notices an outage about an election timeout after it began.
pub const NOTICE_MS: u64 = 1000;
/// After an outage, a client needs a moment to reconnect before it can release.
const RECONNECT_MS: u64 = 5000;
/// A hold that ends later than this after an outage isn't related to it, whatever its TTL.
pub const AFTERMATH_MS_MAX: u64 = 120_000;

/// Identifies a hold on every member, and sorts holds by their ends. The present ones come last.
pub type Key = (Revision, Token, Bytes);

pub fn key(hold: &RecordedHold) -> Key {
    (if hold.ended.is_empty() { Revision::MAX } else { hold.revision }, hold.token, hold.name.clone())
}

pub fn of(hold: &Hold<&[u8]>) -> RecordedHold {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let ended = match hold.ending {
        Ending::Released => "released",
        Ending::Deleted => "deleted",
        Ending::Forced => "forced",
        Ending::Expired => "expired",
        Ending::Closed => "closed",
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
        by: text(hold.by),
        reason: text(hold.reason),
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
    hold.holder = Described::parse(&hold.session_owner).in_words(SessionId(hold.session_id));
    hold.explanation = match hold.outage.filter(|outage| outlasts_lease(outage, hold.ttl_ms)) {
        _ if hold.ended.is_empty() => "holds it".to_owned(),
        _ if hold.lost => format!("lost: {}", cause(hold)),
        Some(outage) => format!("perhaps lost: released {}, with a TTL of {}", after(&outage), seconds(hold.ttl_ms)),
        None => "released".to_owned(),
    };
}

fn after(outage: &Period) -> String {
    format!("after an outage of {} s", length_s(outage))
}

/// Says why a hold was lost.
pub fn cause(hold: &RecordedHold) -> String {
    let actor = if hold.by.is_empty() { "an operator" } else { &hold.by };
    match hold.ended.as_str() {
        "expired" => {
            let outage = hold.outage.map(|outage| format!(", {}", after(&outage)));
            format!("no renewal arrived for {}{}", seconds(hold.ttl_ms), outage.unwrap_or_default())
        }
        "closed" => format!("{actor} closed its session"),
        "deleted" => format!("{actor} deleted its key"),
        _ if hold.reason.is_empty() => format!("{actor} released it"),
        _ => format!("{actor} released it (\"{}\")", hold.reason),
    }
}

fn seconds(ms: u64) -> String {
    format!("{} s", ms as f64 / 1000.0)
}
