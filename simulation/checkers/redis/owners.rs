//! No two holders of a Redis lock believe at the same time that they hold the lock.
//!
//! The guarantee holds only if clocks drift by less than the allowed maximum.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    checkers::{
        Findings,
        facts::{Facts, time},
    },
    history::redis::Belief,
};

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    if !facts.history.clocks_within_allowance {
        return;
    }
    // A holder believes that it has the lock without interruption from its first recorded belief to
    // its last. So two holders overlap if one records a belief between two beliefs of the other.
    let mut last: BTreeMap<&str, &Belief> = BTreeMap::new();
    let mut holders = BTreeSet::new();
    for belief in &facts.history.redis.beliefs {
        let is_first = holders.insert(&belief.holder);
        findings.judged_if("redis_owners", !is_first);
        if let Some(other) = last.insert(&belief.key, belief).filter(|other| other.holder != belief.holder && !is_first)
        {
            let Belief { at, key, holder } = belief;
            let what = format!("{holder} still believed that it held {key}");
            findings.broken(*at, format!("{what}, after {} did at {}", other.holder, time(other.at)));
        }
    }
}
