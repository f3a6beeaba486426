//! Tells the transport when a write may have taken effect.
//!
//! Client libraries retry a call whose connection broke, unless its response has begun, even though
//! the call may have succeeded. So for a write that must not be sent twice, the response begins as
//! soon as the write does.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// A flag for one call: its write may have taken effect. Clones share the flag.
#[derive(Clone, Debug, Default)]
pub struct Underway(Arc<AtomicBool>);

impl Underway {
    /// Marks that the write may take effect from now on.
    pub fn begin(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether the write may have taken effect.
    pub fn has_begun(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
