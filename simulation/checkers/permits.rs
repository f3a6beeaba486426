//! Tracks the number of permits that calls have set for a semaphore. `None` means that no call has
//! set a number, so the number given in each claim applies.

#[derive(Clone, Debug, Default)]
pub(super) struct Permits {
    /// The permits after the last entry.
    pub now: Option<u32>,
    /// Every number of permits that was in force just before or during the last entry. Any of these
    /// numbers may have applied to a claim, because the order of claims and permit changes within
    /// an entry is unknown.
    meanwhile: Vec<Option<u32>>,
}

impl Permits {
    /// Applies the changes of one entry, in order.
    pub fn entry(&mut self, set: impl IntoIterator<Item = u32>) {
        self.meanwhile = vec![self.now];
        for permits in set {
            self.now = Some(permits).filter(|permits| *permits > 0);
            self.meanwhile.push(self.now);
        }
    }

    /// Returns the largest number of owners that the last entry may have admitted. `named` is the
    /// number of permits given in the claims.
    pub fn most(&self, named: u32) -> u32 {
        let all = self.meanwhile.iter().chain([&self.now]);
        all.map(|set| set.unwrap_or(named)).max().unwrap_or(named)
    }
}

#[cfg(test)]
mod tests {
    use super::Permits;

    #[test]
    fn any_permits_in_force_during_an_entry_count() {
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
