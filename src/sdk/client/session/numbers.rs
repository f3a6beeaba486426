//! The numbers of one session's writes.

use std::collections::BTreeSet;

/// The cluster remembers this many numbers of a session.
const WINDOW: u64 = 64;

#[derive(Debug, Default)]
pub(super) struct Numbers {
    last: u64,
    open: BTreeSet<u64>,
}

impl Numbers {
    /// Takes the next number, unless the cluster would then forget an open one.
    pub(super) fn take(&mut self) -> Option<u64> {
        let next = self.last + 1;
        if self.open.first().is_some_and(|oldest| next - oldest >= WINDOW) {
            return None;
        }
        self.last = next;
        self.open.insert(next);
        Some(next)
    }

    /// Records that the write with this number will be sent no more.
    pub(super) fn end(&mut self, number: u64) {
        self.open.remove(&number);
    }

    pub(super) fn last(&self) -> u64 {
        self.last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_slow_write_holds_the_window_back() {
        let mut numbers = Numbers::default();
        let slow = numbers.take().unwrap();
        for expected in 2..=WINDOW {
            assert_eq!(numbers.take(), Some(expected));
            numbers.end(expected);
        }
        assert_eq!(numbers.take(), None);
        numbers.end(slow);
        assert_eq!(numbers.take(), Some(WINDOW + 1));
    }
}
