//! The parts that all searches share: paging, previews and counts by host.

use std::{cmp::Ordering, collections::BTreeMap};

use ringfence_core::SessionId;
pub use ringfence_service::Needle;
use schemars::JsonSchema;
use serde::Serialize;

/// Maximum number of hosts that a list offers as filters.
const HOSTS_MAX: usize = 20;

/// The filters and the page that lists of locks and sessions have in common.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Search {
    pub needle: Needle,
    pub host: Option<String>,
    pub session: Option<SessionId>,
    pub offset: usize,
    pub limit: usize,
}

impl Search {
    pub fn is_wanted_host(&self, host: &str) -> bool {
        self.host.as_ref().is_some_and(|wanted| wanted.eq_ignore_ascii_case(host))
    }

    /// Returns the requested page of the rows, sorted by `order`. Sorts only as much as the page
    /// needs.
    pub fn page<T>(&self, mut rows: Vec<T>, order: impl Fn(&T, &T) -> Ordering) -> impl Iterator<Item = T> {
        let end = self.offset.saturating_add(self.limit);
        if end < rows.len() {
            rows.select_nth_unstable_by(end, &order);
            rows.truncate(end);
        }
        rows.sort_unstable_by(order);
        rows.into_iter().skip(self.offset)
    }
}

/// A host, and the number of rows that remain when the list is filtered by that host.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct HostCount {
    host: String,
    count: usize,
}

/// Returns the hosts with the most rows. Ties are sorted by name.
pub fn busiest(counts: BTreeMap<&str, usize>) -> Vec<HostCount> {
    let mut hosts: Vec<_> = counts.into_iter().collect();
    hosts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    hosts.into_iter().take(HOSTS_MAX).map(|(host, count)| HostCount { host: host.to_owned(), count }).collect()
}

/// The start of a value, cut at a character boundary. `None` if the value isn't text.
pub fn preview(value: &[u8], bytes_max: usize) -> Option<String> {
    let start = &value[..value.len().min(bytes_max)];
    let text = match std::str::from_utf8(start) {
        Err(cut) if cut.error_len().is_none() && value.len() > bytes_max => {
            std::str::from_utf8(&start[..cut.valid_up_to()])
        }
        whole => whole,
    };
    text.ok().filter(|text| !text.contains('\0')).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preview_ends_between_characters() {
        assert_eq!(preview("aäb".as_bytes(), 2).as_deref(), Some("a"));
        assert_eq!([&b"a\xc3"[..], b"\xffabc", b"a\0"].map(|value| preview(value, 2)), [None, None, None]);
    }
}
