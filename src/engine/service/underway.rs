//! Writes of which the transport is told once they may be done.
//!
//! Libraries repeat a call whose connection broke, though it may have been done, unless its
//! response had begun. So the response to a write that must not be sent twice begins when the write
//! does.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// Whether the write of one call may be done by now. Clones are of the same call.
#[derive(Clone, Debug, Default)]
pub struct Underway(Arc<AtomicBool>);

impl Underway {
    /// From now on it may be done.
    pub fn begin(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// It may be done.
    pub fn has_begun(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
