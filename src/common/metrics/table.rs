//! A family of instruments (counters, gauges or histograms), one for each value of a label.

use std::sync::OnceLock;

/// Maximum number of rows. It exceeds the number of methods of any protocol, and the number of
/// refusal reasons.
const ROWS_MAX: usize = 128;
/// The name of the last row, which is shared by all names that get no row of their own.
const OTHERS: &str = "other";

/// Instruments, looked up by name. Each name gets a permanent row when it is first used. Once the
/// table is full, further names share the last row.
#[derive(Debug)]
pub struct Table<T> {
    rows: [OnceLock<(String, T)>; ROWS_MAX],
}

impl<T: Default> Table<T> {
    /// Creates an empty table.
    #[expect(clippy::new_without_default, reason = "it is for statics")]
    pub const fn new() -> Self {
        Self { rows: [const { OnceLock::new() }; ROWS_MAX] }
    }

    /// Returns the row for this name, and creates it on first use.
    pub fn row(&self, name: &str) -> &T {
        let [own @ .., last] = &self.rows;
        let rows = own.iter().map(|row| row.get_or_init(|| (name.to_owned(), T::default())));
        let found = rows.into_iter().find(|(known, _)| known == name);
        &found.unwrap_or_else(|| last.get_or_init(|| (OTHERS.to_owned(), T::default()))).1
    }

    /// Returns the row for this name if it exists, without creating it.
    pub fn known(&self, name: &str) -> Option<&T> {
        self.rows().find(|(known, _)| *known == name).map(|(_, row)| row)
    }

    /// Returns all rows in use, with their names.
    pub fn rows(&self) -> impl Iterator<Item = (&str, &T)> {
        self.rows.iter().filter_map(|row| row.get()).map(|(name, row)| (name.as_str(), row))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Counter;

    #[test]
    fn names_keep_their_rows_and_overflow_shares_the_last() {
        let table = Table::<Counter>::new();
        assert!(table.known("0").is_none());
        for _ in 0..2 {
            for name in 0..ROWS_MAX + 10 {
                table.row(&name.to_string()).add_one();
            }
        }
        let rows: Vec<_> = table.rows().map(|(name, count)| (name.to_owned(), count.get())).collect();
        assert_eq!(rows.len(), ROWS_MAX);
        assert_eq!(rows[0], ("0".to_owned(), 2));
        assert_eq!(rows.last(), Some(&(OTHERS.to_owned(), 22)));
        assert_eq!(table.known("0").map(Counter::get), Some(2));
    }
}
