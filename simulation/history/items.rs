//! Items of the history that workers record first, and update later.

use super::{History, Recorder, Time};

/// A handle to an item in one of the history's lists.
#[derive(Clone, Debug)]
pub struct Recorded<T> {
    recorder: Recorder,
    list: fn(&mut History) -> &mut Vec<T>,
    index: usize,
}

impl Recorder {
    /// Appends an item to one of the history's lists, and returns a handle for updates. If the
    /// worker crashes, the item stays in the history as it was last updated.
    pub fn push<T>(&self, list: fn(&mut History) -> &mut Vec<T>, item: T) -> Recorded<T> {
        // The index stays invalid if the history is already finished, so that updates do nothing.
        let mut index = usize::MAX;
        self.add(|history| {
            index = list(history).len();
            list(history).push(item);
        });
        Recorded { recorder: self.clone(), list, index }
    }
}

impl<T> Recorded<T> {
    /// Calls `change` with the item and the current time.
    pub fn update(&self, change: impl FnOnce(&mut T, Time)) {
        let now = self.recorder.now();
        self.recorder.add(|history| {
            if let Some(item) = (self.list)(history).get_mut(self.index) {
                change(item, now);
            }
        });
    }
}
