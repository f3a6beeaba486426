//! The counters and the latency histogram of one route.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use ringfence_metrics::{Counter, Histogram};

#[derive(Default)]
pub(crate) struct RouteMetrics {
    /// Request counts by status and by the gateway's error code. The code is empty for a service's
    /// response.
    pub requests: Mutex<BTreeMap<(u16, &'static str), u64>>,
    pub duration: Histogram,
    pub cache_hits: Counter,
}
