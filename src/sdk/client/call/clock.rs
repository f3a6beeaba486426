//! The clock that measures leases.
//!
//! The ordinary monotonic clock stops while a machine is suspended, but the cluster's clock
//! doesn't. If the system has a clock that runs during suspension, a `Moment` records both local
//! clocks. Elapsed time is then taken from the clock that has advanced further.

use std::time::{Duration, Instant};

/// A point in time, read from both clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Moment {
    /// Stops while the machine is suspended.
    pub(crate) instant: Instant,
    /// Keeps running while the machine is suspended; zero if the system has no such clock.
    pub(crate) since_boot: Duration,
}

impl Moment {
    pub(crate) fn now() -> Self {
        // Runtimes share a lease, and an application's test can pause the clock of one of them. So
        // only this crate's own tests use tokio's clock.
        #[cfg(all(test, not(madsim)))]
        let instant = tokio::time::Instant::now().into_std();
        #[cfg(any(not(test), madsim))]
        let instant = Instant::now();
        Self { instant, since_boot: since_boot() }
    }

    pub(crate) fn after(self, duration: Duration) -> Self {
        Self { instant: self.instant + duration, since_boot: self.since_boot + duration }
    }

    /// Time from `now` until this moment: each clock gives a duration, and the shorter duration is
    /// returned.
    pub(crate) fn left(self, now: Moment) -> Duration {
        let by_boot = self.since_boot.saturating_sub(now.since_boot);
        // In the simulation, `instant` is the true time, which a client with a drifting clock can't
        // know.
        if cfg!(madsim) {
            return by_boot;
        }
        let by_instant = self.instant.saturating_duration_since(now.instant);
        by_instant.min(by_boot)
    }

    /// Whether this moment is later than `other`, according to the monotonic clock.
    pub(crate) fn is_after(self, other: Moment) -> bool {
        self.instant > other.instant
    }
}

#[cfg(all(unix, not(madsim)))]
fn since_boot() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = rustix::time::ClockId::Boottime;
    // On macOS this clock runs during sleep, unlike `CLOCK_UPTIME_RAW`, which `Instant` reads.
    #[cfg(not(target_os = "linux"))]
    let clock = rustix::time::ClockId::Monotonic;
    let time = rustix::time::clock_gettime(clock);
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    let nanoseconds = u32::try_from(time.tv_nsec).unwrap_or_default();
    Duration::new(seconds, nanoseconds)
}

/// In the simulation, reads a clock that may run faster or slower than true time.
#[cfg(madsim)]
fn since_boot() -> Duration {
    Duration::from_nanos(ringfence_probes::hooks::local_ns())
}

#[cfg(all(not(unix), not(madsim)))]
fn since_boot() -> Duration {
    // On Windows, `Instant` reads the performance counter, which itself counts sleep.
    Duration::ZERO
}

/// Reports to the simulation that the renewal sent at `sent` was acknowledged, and that the lease
/// now has this time `left`.
#[cfg(madsim)]
pub(crate) fn report_renewal(session: u64, ttl: Duration, sent: Moment, left: Duration) {
    let then = madsim::time::TimeHandle::current().elapsed().saturating_sub(sent.instant.elapsed());
    let sent_ns = u64::try_from(then.as_nanos()).unwrap_or(u64::MAX);
    ringfence_probes::hooks::renewed(session, ttl, sent_ns);
    if !left.is_zero() {
        ringfence_probes::hooks::trusted(session, ttl, sent_ns, Moment::now().after(left).left(sent));
    }
}
