//! The parameters of a run.

use std::time::Duration;

/// The length and the load of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The number of workers.
    pub clients: usize,
    /// The duration of the measurement.
    pub lasts: Duration,
    /// The duration of the warm-up, which has the same load but isn't measured.
    pub warmup: Duration,
    /// Operations per second of all workers together, finite and above zero. `None` runs a closed
    /// loop.
    pub rate: Option<f64>,
    /// With a rate, makes operations arrive independently (a Poisson process) instead of at equal
    /// intervals. Runs with the same seed have the same arrivals.
    pub poisson_seed: Option<u64>,
}
