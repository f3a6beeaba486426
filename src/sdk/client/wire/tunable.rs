//! Size limits that the simulation may lower, as it does the server's.

/// Returns `limit`, or the value that a simulated seed has drawn for this name.
pub fn tunable(_name: &'static str, limit: usize) -> usize {
    #[cfg(madsim)]
    let limit = ringfence_probes::hooks::limit(_name).unwrap_or(limit);
    limit
}
