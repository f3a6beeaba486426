//! Tells the transport when a write may have taken effect.
//!
//! If a connection breaks before the response has begun, client libraries retry the call, even
//! though the call may have succeeded. So for a write that must not be sent twice, the transport
//! begins the response as soon as the write may take effect.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// A flag that is set once a call's write may have taken effect. Clones share the flag.
#[derive(Clone, Debug, Default)]
pub struct Underway(Arc<AtomicBool>);

impl Underway {
    /// Marks that the write may take effect from now on.
    pub fn begin(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub fn has_begun(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
