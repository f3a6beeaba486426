//! Coverage marks for sets of locks, priorities and `max_hold`. Each mark names a rare situation
//! that a large run of seeds must reach at least once.

use ringfence_probes::marks::REQUEUE_UNKNOWN;

pub(super) const SET_GRANTED: &str = "set of locks was granted";
pub(super) const SET_FAILED: &str = "set of locks was refused or given up";
pub(super) const SET_RESUMED: &str = "set was granted after a part of it was left behind";
pub(super) const YIELDED: &str = "leader yielded to a better candidate";
pub(super) const HELD_TOO_LONG: &str = "holder was interrupted at its limit";
pub(super) const HUNG: &str = "holder hung beyond its lease";

pub const ALL: &[&str] = &[SET_GRANTED, SET_FAILED, SET_RESUMED, REQUEUE_UNKNOWN, YIELDED, HELD_TOO_LONG, HUNG];
