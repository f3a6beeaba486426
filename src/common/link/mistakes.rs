//! The longer planted mistakes of links. [`ringfence_probes::Bug`] describes each.

use std::{cell::RefCell, collections::BTreeSet};

/// For `FrameReadTwice`: true at every other call with these bytes, if they exceed one frame.
pub fn repeats(bytes: &[u8], frame_bytes: usize) -> bool {
    thread_local!(static READ_ONCE: RefCell<BTreeSet<Vec<u8>>> = const { RefCell::new(BTreeSet::new()) });
    bytes.len() > frame_bytes && READ_ONCE.with_borrow_mut(|once| !once.remove(bytes) && once.insert(bytes.to_vec()))
}
