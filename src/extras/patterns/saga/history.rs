//! The history of a run, which is a part of its record.

use serde::{Deserialize, Serialize};

/// Maximum number of history entries: enough to do and undo 64 steps, with some failures. Each
/// write of the record contains the whole history.
const ENTRIES_MAX: usize = 200;
pub(super) const SKIPPED: &str = "skipped";
/// The run was undone past a step that has no undo.
pub(super) const KEPT: &str = "kept";

/// One event in a run's history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HistoryEntry {
    /// The worker's wall clock, in milliseconds since 1970. For a repeated event, the time of its
    /// last occurrence.
    pub ms: u64,
    /// The name of the step.
    pub step: String,
    /// Whether the event concerns the step's undo.
    #[serde(skip_serializing_if = "is_default")]
    pub undo: bool,
    /// The event, such as `done`, `failed` or `skipped`. Later versions may add more.
    pub event: String,
    /// The error or the reason.
    #[serde(skip_serializing_if = "is_default")]
    pub why: Option<String>,
    /// How many more times the event occurred in a row.
    #[serde(skip_serializing_if = "is_default")]
    pub repeats: u32,
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Appends an entry, or counts it as a repeat of the last entry. Returns the number of old entries
/// that were dropped.
pub(super) fn append(history: &mut Vec<HistoryEntry>, entry: HistoryEntry) -> u32 {
    match history.last_mut() {
        Some(last) if (&last.step, last.undo, &last.event) == (&entry.step, entry.undo, &entry.event) => {
            *last = HistoryEntry { repeats: last.repeats.saturating_add(1), ..entry };
        }
        _ => history.push(entry),
    }
    u32::from(history.len() > ENTRIES_MAX && forget_one(history).is_some())
}

/// Removes the oldest entry. Entries for skipped and kept steps are removed last, because without
/// them such a step looks as if it was done or undone.
pub(super) fn forget_one(history: &mut Vec<HistoryEntry>) -> Option<HistoryEntry> {
    let oldest = history.iter().position(|entry| entry.event != SKIPPED && entry.event != KEPT).unwrap_or(0);
    (!history.is_empty()).then(|| history.remove(oldest))
}
