//! Compares the latencies of writes during snapshots with those of other writes.

use std::{
    fmt::{self, Display},
    time::Duration,
};

use anyhow::bail;
use ringfence_cluster::times::{ms, within};

/// Neither a snapshot nor its purge should delay a write by more than this.
const SLOW: Duration = Duration::from_millis(30);

/// A period, as offsets from the start of the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The start of the period.
    pub from: Duration,
    /// The end of the period.
    pub to: Duration,
}

impl Span {
    fn meets(self, other: Self) -> bool {
        self.from < other.to && other.from < self.to
    }

    fn length(self) -> Duration {
        self.to.saturating_sub(self.from)
    }
}

/// One measured write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Write {
    /// When the write was scheduled to start.
    pub meant: Duration,
    /// The write's latency, counted from its scheduled start.
    pub took: Duration,
    /// The write failed, or its outcome is unknown.
    pub failed: bool,
}

impl Write {
    fn span(self) -> Span {
        Span { from: self.meant, to: self.meant + self.took }
    }
}

/// How long writes took, the shortest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Waits(Vec<Duration>);

impl Waits {
    fn of(writes: &[Write]) -> Self {
        let mut all: Vec<Duration> = writes.iter().map(|write| write.took).collect();
        all.sort_unstable();
        Self(all)
    }

    /// The number of writes.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the latency at a quantile, in milliseconds. `permille` is the quantile in
    /// thousandths, so 500 is the median.
    #[must_use]
    pub fn ms(&self, permille: usize) -> f64 {
        ms(within(&self.0, permille))
    }
}

/// The result of a run.
///
/// The main figure, `longer_ms`, says how much snapshots delay the slowest writes. It is computed
/// like this:
///
/// 1. Find the slowest write in each period with a snapshot, and take the median of those
///    latencies.
/// 2. Do the same for windows of the same length without a snapshot.
/// 3. Subtract the second median from the first.
///
/// The lengths must match, because the slowest of many writes tends to be slower than the slowest
/// of few. Medians are used because a single slow write proves nothing. A write counts as during a
/// snapshot if the two overlap in time, where the write begins at its scheduled start.
#[derive(Debug)]
pub struct Findings {
    /// How long each snapshot took, the shortest first.
    pub snapshots: Vec<Duration>,
    /// The latency of the slowest write in each period with a snapshot, in ascending order.
    /// Overlapping snapshots of several members form one period.
    pub worst_during: Vec<Duration>,
    /// The latency of the slowest write in each window without a snapshot, in ascending order.
    pub worst_without: Vec<Duration>,
    /// The length of each window without a snapshot. It equals the median length of the periods
    /// with a snapshot.
    pub window: Duration,
    /// The writes during snapshots.
    pub during: Waits,
    /// The writes outside snapshots.
    pub without: Waits,
    /// The number of failed writes. Their latencies count too.
    pub failed: usize,
}

impl Findings {
    /// Assigns the writes to snapshots. `before` and `after` extend each snapshot's period.
    ///
    /// # Errors
    /// If there were no snapshots, or if snapshots were being written all the time.
    pub fn of(
        writes: Vec<Write>,
        written: Vec<Span>,
        whole: Span,
        (before, after): (Duration, Duration),
    ) -> anyhow::Result<Self> {
        let mut snapshots: Vec<Duration> = written.iter().map(|span| span.length()).collect();
        snapshots.sort_unstable();
        let times = joined(&written, before, after);
        let mut lengths: Vec<Duration> = times.iter().map(|time| time.length()).collect();
        lengths.sort_unstable();
        let window = within(&lengths, 500);
        let failed = writes.iter().filter(|write| write.failed).count();
        let (during, without): (Vec<Write>, Vec<Write>) =
            writes.into_iter().partition(|write| times.iter().any(|time| time.meets(write.span())));
        let worst_during = worst(&during, &times);
        let worst_without = worst(&without, &windows(&times, whole, window));
        if worst_during.is_empty() {
            bail!("no write overlapped a snapshot");
        }
        if worst_without.is_empty() {
            bail!(
                "snapshots followed each other so closely that no write was without one: this disk needs a lower rate"
            );
        }
        let (during, without) = (Waits::of(&during), Waits::of(&without));
        Ok(Self { snapshots, worst_during, worst_without, window, during, without, failed })
    }

    /// How much longer the slowest writes take during snapshots than at other times, in
    /// milliseconds. Negative if they are faster during snapshots.
    #[must_use]
    pub fn longer_ms(&self) -> f64 {
        ms(within(&self.worst_during, 500)) - ms(within(&self.worst_without, 500))
    }
}

impl Display for Findings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "{:<26}{:>9}{:>9}{:>9}{:>9}{:>9}", "", "writes", "p50 ms", "p99 ms", "p99.9 ms", "max ms")?;
        for (what, waits) in [("while a snapshot is written", &self.during), ("without", &self.without)] {
            let [p50, p99, p999, max] = [500, 990, 999, 1000].map(|permille| waits.ms(permille));
            writeln!(formatter, "{what:<26}{:>9}{p50:>9.2}{p99:>9.2}{p999:>9.2}{max:>9.1}", waits.count())?;
        }
        let [middle, longest] = [500, 1000].map(|permille| within(&self.snapshots, permille).as_secs_f64());
        writeln!(
            formatter,
            "{} snapshots at {} times, p50 {middle:.2} s, most {longest:.2} s; {} windows of {:.2} s without; {} writes failed",
            self.snapshots.len(),
            self.worst_during.len(),
            self.worst_without.len(),
            self.window.as_secs_f64(),
            self.failed
        )?;
        let [during, without] = [&self.worst_during, &self.worst_without]
            .map(|worst| format!("{} of {}", worst.iter().filter(|took| **took > SLOW).count(), worst.len()));
        writeln!(formatter, "a write took over {SLOW:?} in {during} times with a snapshot, and {without} without")?;
        let [during, without] = [&self.worst_during, &self.worst_without].map(|worst| ms(within(worst, 500)));
        write!(
            formatter,
            "slowest write of a snapshot {during:.1} ms, of as long a time without {without:.1} ms (middles): {:.1} ms longer",
            self.longer_ms()
        )
    }
}

/// Extends the spans by `before` and `after`, sorts them, and merges those that overlap.
pub fn joined(spans: &[Span], before: Duration, after: Duration) -> Vec<Span> {
    let mut all: Vec<Span> =
        spans.iter().map(|span| Span { from: span.from.saturating_sub(before), to: span.to + after }).collect();
    all.sort_unstable_by_key(|span| span.from);
    let mut joined: Vec<Span> = Vec::new();
    for span in all {
        match joined.last_mut().filter(|last| span.from <= last.to) {
            Some(last) => last.to = last.to.max(span.to),
            None => joined.push(span),
        }
    }
    joined
}

/// Cuts the gaps between `times` into windows of `length`, and drops the remainders. `times` must
/// be sorted and disjoint.
fn windows(times: &[Span], whole: Span, length: Duration) -> Vec<Span> {
    let mut windows = Vec::new();
    if length.is_zero() {
        return windows;
    }
    let mut from = whole.from;
    for time in times.iter().copied().chain([Span { from: whole.to, to: whole.to }]) {
        while from + length <= time.from {
            windows.push(Span { from, to: from + length });
            from += length;
        }
        from = from.max(time.to);
    }
    windows
}

/// Returns the latency of the slowest write in each span that has writes, shortest first.
fn worst(writes: &[Write], spans: &[Span]) -> Vec<Duration> {
    let slowest = |span: &Span| {
        let meeting = writes.iter().filter(|write| write.span().meets(*span));
        meeting.map(|write| write.took).max()
    };
    let mut worst: Vec<Duration> = spans.iter().filter_map(slowest).collect();
    worst.sort_unstable();
    worst
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: Duration = Duration::ZERO;

    fn time(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn span(from: u64, to: u64) -> Span {
        Span { from: time(from), to: time(to) }
    }

    fn write(meant: u64, took: u64) -> Write {
        Write { meant: time(meant), took: time(took), failed: false }
    }

    #[test]
    fn overlapping_snapshots_form_one_period() {
        let spans = [span(100, 200), span(10, 20), span(150, 300), span(305, 310)];
        assert_eq!(joined(&spans, NONE, NONE), [span(10, 20), span(100, 300), span(305, 310)]);
        assert_eq!(joined(&spans, time(50), time(5)), [span(0, 25), span(50, 315)]);
    }

    #[test]
    fn windows_lie_between_snapshots() {
        let times = [span(100, 200), span(230, 300)];
        let found = windows(&times, span(0, 390), time(40));
        assert_eq!(found, [span(0, 40), span(40, 80), span(300, 340), span(340, 380)]);
        assert_eq!(windows(&[span(0, 500)], span(10, 390), time(40)), []);
        assert_eq!(windows(&[], span(0, 100), NONE), []);
    }

    #[test]
    fn a_write_belongs_to_a_snapshot_that_it_overlaps() {
        let writes = vec![
            write(10, 7),
            // This write begins before the snapshot, and ends during it.
            write(90, 30),
            write(150, 5),
            // This write begins during the snapshot, and ends after it.
            write(195, 20),
            write(250, 9),
            write(350, 3),
        ];
        let found = Findings::of(writes, vec![span(100, 200)], span(0, 400), (NONE, NONE)).expect("findings");
        assert_eq!((found.during.count(), found.without.count(), found.window), (3, 3, time(100)));
        assert_eq!(found.worst_during, [time(30)]);
        assert_eq!(found.worst_without, [time(3), time(7), time(9)]);
        assert_eq!(found.longer_ms(), 23.0);
        assert_eq!((found.during.ms(500), found.without.ms(1000)), (20.0, 9.0));
    }

    #[test]
    fn one_slow_write_does_not_move_the_median() {
        let writes = (0..100).map(|number| write(number * 10, if number == 55 { 9 } else { 2 })).collect();
        let snapshots = vec![span(100, 200), span(500, 600), span(800, 900)];
        let found = Findings::of(writes, snapshots.clone(), span(0, 1000), (NONE, NONE)).expect("findings");
        assert_eq!((found.longer_ms(), found.during.ms(1000), found.snapshots.len()), (0.0, 9.0, 3));
        let late = (0..100).map(|number| write(number * 10, if number % 10 == 5 { 9 } else { 2 })).collect();
        assert_eq!(Findings::of(late, snapshots, span(0, 1000), (NONE, NONE)).expect("findings").longer_ms(), 0.0);
    }

    #[test]
    fn a_run_without_anything_to_compare_is_an_error() {
        let writes = vec![write(10, 2)];
        assert!(Findings::of(writes.clone(), Vec::new(), span(0, 100), (NONE, NONE)).is_err());
        assert!(Findings::of(writes, vec![span(0, 100)], span(0, 100), (NONE, NONE)).is_err());
    }
}
