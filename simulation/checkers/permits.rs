//! The permits of a semaphore, where somebody sets them: `None` where each claim's own number
//! counts.

/// See the module.
#[derive(Clone, Debug, Default)]
pub(super) struct Permits {
    /// In force after the last entry.
    pub now: Option<u32>,
    /// In force before it, or within it for a while: nobody knows which of its claims came before
    /// which change.
    meanwhile: Vec<Option<u32>>,
}

impl Permits {
    /// What was set in one entry, in its order.
    pub fn entry(&mut self, set: impl IntoIterator<Item = u32>) {
        self.meanwhile = vec![self.now];
        for permits in set {
            self.now = Some(permits).filter(|permits| *permits > 0);
            self.meanwhile.push(self.now);
        }
    }

    /// The most that the last entry can have granted, to claims that name so many.
    pub fn most(&self, named: u32) -> u32 {
        let all = self.meanwhile.iter().chain([&self.now]);
        all.map(|set| set.unwrap_or(named)).max().unwrap_or(named)
    }
}

#[cfg(test)]
mod tests {
    use super::Permits;

    #[test]
    fn within_an_entry_whatever_was_in_force_counts() {
        let mut permits = Permits::default();
        assert_eq!(permits.most(3), 3);
        permits.entry([1]);
        assert_eq!((permits.now, permits.most(3)), (Some(1), 3));
        permits.entry([]);
        assert_eq!((permits.now, permits.most(3)), (Some(1), 1));
        permits.entry([4, 0]);
        assert_eq!((permits.now, permits.most(2)), (None, 4));
    }
}
