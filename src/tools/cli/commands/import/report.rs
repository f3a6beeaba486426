//! Reports an import's progress, and the keys that the cluster refuses.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::error::ImportError;
use super::held::LeasedKeys;
use super::server::Member;
use crate::output::failure::Failure;
use crate::output::{Object, Output, escape};

/// The result of a comparison.
#[derive(Default)]
pub struct Compared {
    /// etcd's revision before the first key was read. Changes after this revision may be missing
    /// from the copy.
    pub revision: i64,
    /// The number of etcd's keys that the cluster has now.
    pub keys: u64,
    pub written: u64,
    pub deleted: u64,
    /// The number of etcd's keys that the cluster refused.
    pub refused: u64,
    /// Whether etcd has created keys during the comparison.
    pub has_newer: bool,
    pub leased: LeasedKeys,
}

impl Compared {
    /// Whether both sides were equal already, apart from the refused keys.
    pub fn found_equal(&self) -> bool {
        self.written + self.deleted == 0 && !self.has_newer
    }
}

/// How often the terminal's progress line is redrawn, and how often a permanent log line is
/// printed.
const PROGRESS_PERIOD: Duration = Duration::from_millis(200);
const LINE_PERIOD: Duration = Duration::from_secs(10);
/// Maximum number of refused keys that the report remembers, in order to print each key only once.
const REFUSED_MAX: usize = 10_000;
/// Maximum bytes of a refused key to show in text output.
const SHOWN_MAX: usize = 200;
/// Maximum number of refused keys that an error message names.
const NAMED_MAX: usize = 10;

pub struct Report {
    output: Output,
    /// The word for the copied items in messages: "keys" or "nodes".
    items: &'static str,
    state: RefCell<State>,
}

struct State {
    shown: Instant,
    said: Instant,
    /// The number of changes copied since the last log line.
    changes: u64,
    /// The number of times that the cluster refused a key.
    refusals: u64,
    refused: BTreeMap<Vec<u8>, String>,
    /// The first keys that were refused since the last comparison began.
    named: Vec<String>,
    left_out: BTreeSet<String>,
}

impl Report {
    pub fn new(output: Output, items: &'static str) -> Self {
        let now = Instant::now();
        let (refused, named, left_out) = Default::default();
        Self {
            output,
            items,
            state: RefCell::new(State { shown: now, said: now, changes: 0, refusals: 0, refused, named, left_out }),
        }
    }

    pub fn begins(&self, etcd: &Member) -> Result<(), Failure> {
        let Member { endpoint, version, cluster, .. } = etcd;
        let object = || {
            let object = Object::new().field("event", "connected").field("from", endpoint.as_str());
            object.field("version", version.as_str()).field("cluster_id", format!("{cluster:016x}"))
        };
        self.output.either(object, || format!("copying from {endpoint} (etcd {})", escape(version.as_bytes())))
    }

    /// Reports something that the import doesn't copy at all. Each message is printed only once.
    pub fn left_out(&self, what: &str) -> Result<(), Failure> {
        if !self.state.borrow_mut().left_out.insert(what.to_owned()) {
            return Ok(());
        }
        let object = || Object::new().field("event", "left_out").field("reason", what);
        self.output.either(object, || format!("not copied: {what}"))
    }

    /// Reports the copied users and the number of roles.
    pub fn access(&self, users: &[String], roles: usize) -> Result<(), Failure> {
        let object = || Object::new().field("event", "users").field("users", users).field("roles", roles);
        let step = "`ringfence user password NAME` sets one";
        self.output.either(object, || {
            format!("{} users and {roles} roles are here; passwords can't be copied: {step}", users.len())
        })
    }

    /// Shows how many keys have been compared.
    pub fn compared(&self, keys: u64, of: i64) {
        let mut state = self.state.borrow_mut();
        if state.shown.elapsed() >= PROGRESS_PERIOD {
            state.shown = Instant::now();
            self.output.progress_line(&format!("{keys} of {of} {}", self.items));
        }
    }

    pub fn clear_progress(&self) {
        self.output.progress_line("");
    }

    /// Reports that all keys are copied as of the comparison's revision.
    pub fn copied(&self, compared: &Compared, leases: usize) -> Result<(), Failure> {
        self.clear_progress();
        let Compared { revision, keys, written, deleted, refused, .. } = *compared;
        let object = || {
            let object = Object::new().field("event", "copied").field("revision", revision).field("keys", keys);
            object.field("written", written).field("deleted", deleted).field("leases", leases).field("refused", refused)
        };
        self.output.either(object, || {
            let kept_out = if refused == 0 { String::new() } else { format!("; {refused} can't be copied") };
            format!(
                "{keys} keys and {leases} leases are here, as of etcd's revision {revision} ({written} written, {deleted} deleted{kept_out})"
            )
        })
    }

    /// Forgets the names of refused keys, and returns [`Report::refusals`].
    pub fn begin_comparison(&self) -> u64 {
        self.state.borrow_mut().named.clear();
        self.refusals()
    }

    /// Names the first of the `count` keys that the last comparison has found refused.
    pub fn name_refused(&self, count: u64) -> String {
        let named = &self.state.borrow().named;
        named.join(", ") + if count > named.len() as u64 { ", and more" } else { "" }
    }

    /// The number of times that the cluster has refused a key so far.
    pub fn refusals(&self) -> u64 {
        self.state.borrow().refusals
    }

    /// Reports that `changes` changes were copied, up to `revision`. `newest` is etcd's last known
    /// revision.
    pub fn followed(&self, revision: i64, newest: i64, changes: u64) -> Result<(), ImportError> {
        let mut state = self.state.borrow_mut();
        state.changes += changes;
        if state.changes == 0 {
            return Ok(());
        }
        if state.said.elapsed() >= LINE_PERIOD || self.output.is_json() {
            let changes = std::mem::take(&mut state.changes);
            state.said = Instant::now();
            let newest = newest.max(revision);
            let object = || {
                let object = Object::new().field("event", "followed").field("revision", revision);
                object.field("newest", newest).field("changes", changes)
            };
            self.output.either(object, || format!("{changes} more changes, up to revision {revision} of {newest}"))?;
        }
        Ok(())
    }

    /// Reports that the cluster refuses this key. Each key is reported only once.
    pub fn refused(&self, key: &[u8], why: &str) -> Result<(), ImportError> {
        let state = &mut *self.state.borrow_mut();
        state.refusals += 1;
        let begins = || match key.get(..SHOWN_MAX) {
            Some(begins) => escape(begins) + "…",
            None => escape(key),
        };
        if state.named.len() < NAMED_MAX {
            state.named.push(begins());
        }
        let refused = &mut state.refused;
        if refused.get(key).is_some_and(|reported| reported == why) {
            return Ok(());
        }
        if refused.len() < REFUSED_MAX {
            refused.insert(key.to_owned(), why.to_owned());
        }
        self.clear_progress();
        let object = || Object::new().field("event", "refused").bytes("key", key).field("reason", why);
        self.output.either(object, || format!("can't be copied: {}: {}", begins(), escape(why.as_bytes())))?;
        Ok(())
    }

    pub fn begins_again(&self, why: &str) -> Result<(), Failure> {
        self.clear_progress();
        let object = || Object::new().field("event", "again").field("reason", why);
        self.output.either(object, || format!("{}; comparing all {} again", escape(why.as_bytes()), self.items))
    }

    /// Says why a switch waits.
    pub fn waits(&self, why: &str) -> Result<(), Failure> {
        self.clear_progress();
        let object = || Object::new().field("event", "waiting").field("reason", why);
        self.output.either(object, || format!("{why}; waiting for their clients to stop"))
    }

    pub fn ends(&self, event: &str, words: &str) -> Result<(), Failure> {
        self.clear_progress();
        self.output.either(|| Object::new().field("event", event), || words.to_owned())
    }
}
