//! Describes the differences between two states.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
};

use ringfence_core::{State, snapshot::Record};
use ringfence_probes::{Bug, bugs};

use super::first_states::Replicated;
use crate::history::text;

/// Maximum number of differences reported.
const LINES_MAX: usize = 6;

/// Lists the differences between two servers at one index, one on each line.
pub(super) fn between(one: &Replicated, other: &Replicated) -> Vec<String> {
    let part = one.state.differing_part(&other.state);
    let mut lines = Vec::from_iter(part.map(|part| format!("their {part} differ")));
    // Equal events keep the keys equal, so only a snapshot needs the slow comparison of all
    // versions.
    if part.is_some() || (one.outcome.is_none() && !have_same_records(&one.state, &other.state)) {
        lines.extend(of_states((one.server, &one.state), (other.server, &other.state)));
    }
    let both = |what: &str, here: &dyn Debug, there: &dyn Debug| {
        format!("{what}: {here:?} on server {}, {there:?} on server {}", one.server, other.server)
    };
    if one.members != other.members {
        lines.push(both("the members", &one.members, &other.members));
    }
    match (&one.outcome, &other.outcome) {
        (Some(here), Some(there)) if here.replies != there.replies => {
            lines.push(both("the entry's replies", &here.replies, &there.replies));
        }
        (Some(here), Some(there)) if lines.is_empty() && here != there => {
            lines.push(both("the entry's effects", here, there));
        }
        _ => {}
    }
    lines
}

fn have_same_records(one: &State, other: &State) -> bool {
    without_mistake(|| one.records().map(Result::ok).eq(other.records().map(Result::ok)))
}

/// Writes a snapshot of the state, and reads it back. So a field that snapshots lose shows without
/// a restart at the right moment.
pub(super) fn after_snapshot(own: &Replicated) -> Vec<String> {
    let mut records = own.state.records().map(|record| record.map(ringfence_codec::record_to));
    match ringfence_codec::records::restore(|| records.next().transpose()) {
        Ok(state) => {
            between(&Replicated { server: own.server, state, members: own.members.clone(), outcome: None }, own)
        }
        Err(error) => vec![format!("the snapshot can't be read: {error}")],
    }
}

/// The comparisons use the snapshot code, so a mistake that is planted there would hide itself.
fn without_mistake<T>(work: impl FnOnce() -> T) -> T {
    let planted = Bug::ALL.iter().copied().find(|bug| bugs::on(*bug));
    bugs::switch(None);
    let result = work();
    bugs::switch(planted);
    result
}

fn of_states((one, state): (u64, &State), (other, other_state): (u64, &State)) -> Vec<String> {
    let (here, there) = without_mistake(|| (parts(state), parts(other_state)));
    let all: BTreeSet<&String> = here.keys().chain(there.keys()).collect();
    let say = |part: &String| {
        let [here, there] = [&here, &there].map(|parts| parts.get(part).map_or("missing", String::as_str));
        format!("{part}: {here} on server {one}, {there} on server {other}")
    };
    let mut lines = Vec::from_iter(all.into_iter().filter(|part| here.get(*part) != there.get(*part)).map(say));
    if lines.len() > LINES_MAX {
        let more = lines.len() - LINES_MAX;
        lines.truncate(LINES_MAX);
        lines.push(format!("and {more} more"));
    }
    lines
}

/// Splits a state into named parts, each with its contents as text.
fn parts(state: &State) -> BTreeMap<String, String> {
    let mut parts = BTreeMap::new();
    let mut add = |part: String, holds: String| drop(parts.insert(part, holds));
    // Unreadable records aren't compared.
    for record in state.records().map_while(Result::ok) {
        match record {
            Record::Header(header) => {
                add("the state's clock".to_owned(), format!("{} ms", header.clock_ms));
                add("the newest revision".to_owned(), header.revision.to_string());
                add("the compacted revision".to_owned(), header.compacted.to_string());
                add("the last sequential number".to_owned(), header.sequential.to_string());
                add("the feature level".to_owned(), header.level.to_string());
            }
            Record::Version(version) => {
                add(format!("key {} at revision {}", text(&version.key), version.mod_revision), format!("{version:?}"));
            }
            Record::Session(session) => {
                let (ttl, deadline) = (session.ttl_ms, session.deadline_ms);
                add(format!("session {}", session.id.0), format!("ends at {deadline} ms, TTL {ttl} ms"));
            }
            Record::Remembered(remembered) => {
                let part = format!("reply {} that session {} remembers", remembered.sequence, remembered.session.0);
                add(part, format!("{:?}", remembered.result));
            }
            Record::Claim(claim) => {
                let part = format!("lock {}, token {} of session {}", text(&claim.name), claim.token, claim.session.0);
                add(part, if claim.granted_wall_ms > 0 { "owns it" } else { "waits" }.to_owned());
            }
            Record::Trailer(_) => {}
            // Compare all other records by their debug output, including kinds that the core adds
            // later.
            other => add(format!("{other:?}"), "there".to_owned()),
        }
    }
    parts
}
