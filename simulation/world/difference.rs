//! Describes the differences between two states.

use std::collections::{BTreeMap, BTreeSet};

use ringfence_core::{State, snapshot::Record};
use ringfence_probes::{Bug, bugs};

use crate::{
    history::{Entry, text},
    report::words,
};

/// Maximum number of differences reported.
const LINES_MAX: usize = 6;

/// Lists the differences between two servers' states, one on each line.
pub(super) fn between((one, state): (u64, &State), (other, other_state): (u64, &State)) -> Vec<String> {
    // Disable any planted bug during the comparison. The comparison uses the snapshot code, so a
    // bug planted in that code would hide its own effect.
    let made = Bug::ALL.iter().copied().find(|bug| bugs::on(*bug));
    bugs::switch(None);
    let (here, there) = (parts(state), parts(other_state));
    bugs::switch(made);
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

/// Lists how an entry's effects differ between two servers that reached equal states. The effects
/// may be in a different order, or may differ in something that the state doesn't store.
pub(super) fn of_entries((one, here): (u64, &Entry), (other, there): (u64, &Entry)) -> Vec<String> {
    let claims = |claims: &[(String, u64, u64)]| {
        let claims = claims.iter().map(|(name, _, token)| format!("{name} {token}"));
        claims.collect::<Vec<_>>().join(", ")
    };
    let parts = |entry: &Entry| {
        [
            ("changes", entry.changes.iter().map(words::version).collect::<Vec<_>>().join(", ")),
            ("sessions that expire", format!("{:?}", entry.expired)),
            ("claims that become owners", claims(&entry.granted)),
            ("claims that end", claims(&entry.ended)),
        ]
    };
    let pairs = parts(here).into_iter().zip(parts(there)).filter(|(here, there)| here != there);
    let say =
        |((part, here), (_, there))| format!("{part}, in order: {here} on server {one}; {there} on server {other}");
    let lines: Vec<String> = pairs.map(say).collect();
    let same = "no key, session or lock differs: an entry was applied twice or left out, or was another one";
    if lines.is_empty() { vec![same.to_owned()] } else { lines }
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
                let holds = if version.deleted { "deleted".to_owned() } else { text(&version.value) };
                add(format!("key {} at revision {}", text(&version.key), version.mod_revision), format!("{holds:?}"));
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
