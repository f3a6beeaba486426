//! Size limits that the simulation may lower.

/// Returns `limit`. A simulated seed may draw a tiny value for the limit of this name instead, so
/// that its few keys fill buffers, messages and pages. `simulation/schedule/limits.rs` has the
/// names.
///
/// Such a limit may decide how work is divided, but never what an entry does to the state.
#[inline]
#[must_use]
pub fn tunable(_name: &'static str, limit: usize) -> usize {
    #[cfg(madsim)]
    let limit = ringfence_probes::hooks::limit(_name).unwrap_or(limit);
    limit
}
