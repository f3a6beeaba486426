//! Briefly delays the next batch (a log entry, or a round of reads), so that clients that were just
//! answered can join it. PostgreSQL's `commit_delay` and `commit_siblings` use the same idea.
//!
//! Clients that write again as soon as they are answered tend to form two groups: one group's entry
//! is in flight while the other group's writes are queued. An entry costs the same however many
//! writes it holds, so a short delay that merges the groups halves the number of entries.
//!
//! The delay pays off only if those clients really write again. The delayed entry shows whether
//! they did: if it includes nearly all of the clients, hardly any new write arrives while it is in
//! flight. If writes arrive independently of the answers, a delay only wastes time, so delays are
//! tried less and less often.

use std::time::Duration;

use tokio::time::Instant;

/// The default delay, counted from the last request's arrival. Timers have a resolution of 1 ms, so
/// the real delay can be 1 ms longer.
const DELAY: Duration = Duration::from_millis(1);
/// The delay for large batches. It is about the CPU time needed to answer the clients in such a
/// batch.
const DELAY_FOR_MANY: Duration = Duration::from_millis(3);
/// The longest delay, even if requests keep arriving.
const DELAY_MAX: Duration = Duration::from_millis(10);
/// The smallest batch that is delayed. A single client has no others to wait for.
const BATCH_MIN: usize = 2;
/// After a delay that didn't pay off, this many batches are sent without a delay. The number
/// doubles after each further useless delay, up to `PAUSE_MAX`.
const PAUSE_MIN: u32 = 1;
const PAUSE_MAX: u32 = 1024;
/// A batch whose target size is at least this counts as complete once three quarters of the
/// expected requests have arrived.
pub const MANY: usize = 16;
/// After this many consecutive delays that paid off, the pause between delays is reset to its
/// minimum. For a batch of at least [`MANY`] requests, one such delay is enough.
const PROVEN: u32 = 4;

/// Decides whether to delay the next batch, based on the results of earlier delays.
#[derive(Debug)]
pub struct BatchDelay {
    delay: Duration,
    /// The batch that the current delay waits for.
    target: Option<Target>,
    /// The number of consecutive delays that paid off.
    paid: u32,
    /// Whether the last delay was an immediate retry of the delay before it, with a larger target
    /// size.
    repeated: bool,
    /// The number of batches to send without a delay before a delay is tried again.
    pausing: u32,
    /// The number of batches to send without a delay the next time that a delay doesn't pay off.
    pause: u32,
}

/// The batch that a delay waits for.
#[derive(Clone, Copy, Debug)]
struct Target {
    /// The number of requests to wait for.
    requests: usize,
    /// The number of requests that were queued when the delay began.
    queued_before: usize,
    begun: Instant,
    /// The number of requests that were queued at the last check.
    queued: usize,
    /// The end of the delay, unless more requests arrive.
    until: Instant,
    /// The time at which the batch was sent.
    left: Option<Instant>,
}

impl Default for BatchDelay {
    fn default() -> Self {
        Self::new(DELAY)
    }
}

impl BatchDelay {
    /// Creates a policy that waits for `delay` after the last request's arrival.
    pub fn new(delay: Duration) -> Self {
        Self { delay, target: None, paid: 0, repeated: false, pausing: 0, pause: PAUSE_MIN }
    }

    /// Records that a batch of `answered` requests has finished, and decides whether to delay the
    /// next batch. `unblocked` is the number of callers that the batch unblocked, and `queued` the
    /// number of requests that arrived meanwhile.
    pub fn answered(&mut self, answered: usize, unblocked: usize, queued: usize, now: Instant) {
        let clients = unblocked + queued;
        let target = self.target.take();
        let paid = target.is_some_and(|target| target.paid(answered, queued, now));
        // The batch reached its target size, but more requests followed. Their clients may still
        // have been waiting for replies when the target was set, in which case the target was too
        // small. So try one more delay.
        let repeat = !paid && !self.repeated && target.is_some_and(|target| answered >= most(target.requests));
        self.repeated = repeat;
        if !paid {
            self.paid = 0;
        }
        if clients < BATCH_MIN {
            return;
        }
        if paid {
            self.paid = self.paid.saturating_add(1);
            if self.paid >= PROVEN || clients >= MANY {
                self.pause = PAUSE_MIN;
            }
        } else if !repeat && self.pausing > 0 {
            self.pausing -= 1;
            return;
        } else if !repeat {
            self.pausing = self.pause;
            self.pause = (self.pause * 2).min(PAUSE_MAX);
        }
        let requests = clients - clients / 16;
        let until = now + self.delay_for(requests);
        self.target = Some(Target { requests, queued_before: queued, begun: now, queued, until, left: None });
    }

    fn delay_for(&self, requests: usize) -> Duration {
        if requests < MANY { self.delay } else { self.delay.max(DELAY_FOR_MANY) }
    }

    /// Restarts the delay, because some of the expected clients were busy until now.
    pub fn restart(&mut self, now: Instant) {
        if let Some(target) = self.target {
            self.target = Some(Target { until: now + self.delay_for(target.requests), ..target });
        }
    }

    /// If the next batch is being delayed, returns the number of requests to wait for, and the end
    /// of the delay.
    pub fn target(&self, now: Instant) -> Option<(usize, Instant)> {
        self.target.filter(|target| now < target.until).map(|target| (target.requests, target.until))
    }

    /// Extends an expired delay if more requests have been queued since the last check.
    pub fn extend(&mut self, queued: usize, now: Instant) {
        if let Some(target) = self.target.filter(|target| queued > target.queued && now < target.begun + DELAY_MAX) {
            self.target = Some(Target { queued, until: now + self.delay_for(target.requests), ..target });
        }
    }

    /// Records that the batch is sent now.
    pub fn leaves(&mut self, now: Instant) {
        if let Some(target) = &mut self.target {
            target.left.get_or_insert(now);
        }
    }
}

impl Target {
    /// Whether the delay paid off for the batch that has just been answered. A delay paid off if
    /// few requests arrived while the batch was in flight, and they arrived at a lower rate than
    /// during the delay.
    fn paid(&self, batch: usize, arrived_since: usize, now: Instant) -> bool {
        let left = self.left.unwrap_or(self.begun);
        let (delayed, on_its_way) = (left - self.begun, now - left);
        let came_back = batch.saturating_sub(self.queued_before);
        let slower = delayed * times(4 * arrived_since) <= on_its_way * times(came_back);
        batch >= most(self.requests) && arrived_since <= batch / 4 && slower
    }
}

fn times(requests: usize) -> u32 {
    u32::try_from(requests).unwrap_or(u32::MAX)
}

/// Returns the number of requests at which a batch with this target counts as complete.
fn most(requests: usize) -> usize {
    if requests < MANY { requests } else { requests - requests / 4 }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a series of entries, and returns each entry's size and whether it was delayed.
    /// `back` is the number of clients that write again as soon as they are answered. `others` is
    /// the number of independent writes that arrive while an entry is in flight. The same number
    /// arrives during each useless delay.
    fn entries(back: usize, others: usize) -> Vec<(usize, bool)> {
        let (mut delay, now) = (BatchDelay::default(), Instant::now());
        // The clients start as two groups of equal size.
        let (mut carried, mut waiting) = (back / 2 + others, back - back / 2 + others);
        let mut all = Vec::new();
        for _ in 0..1000 {
            delay.answered(carried, carried, waiting, now);
            let wanted = delay.target(now).map(|(wanted, _)| wanted);
            let regulars = back + others;
            let came = match wanted {
                Some(wanted) if wanted <= regulars => wanted.max(waiting),
                Some(wanted) => wanted.min(regulars + others),
                None => waiting,
            };
            // A caller that has sent its next write, but misses this batch, waits for the next
            // batch.
            waiting = (back - back.min(came)) + others;
            carried = came;
            all.push((came, wanted.is_some()));
        }
        all
    }

    #[test]
    fn two_groups_of_clients_merge_and_stay_merged() {
        for clients in [2, 3, 8, 64, 100] {
            let all = entries(clients, 0);
            let most = clients - clients / 16;
            assert!(all.iter().all(|(carried, waited)| *carried >= most && *waited), "{clients}: {all:?}");
        }
    }

    #[test]
    fn independent_writes_are_delayed_less_and_less_often() {
        for others in [1, 2, 5, 20] {
            let waits = entries(0, others).iter().filter(|(_, waited)| *waited).count();
            assert!((1..30).contains(&waits), "{others}: {waits} waits");
        }
    }

    #[test]
    fn an_occasional_client_is_not_waited_for() {
        let (mut delay, now) = (BatchDelay::default(), Instant::now());
        let (mut in_vain, mut carried) = (0, 4);
        for entry in 0..1000 {
            // Four clients always write again at once. A fifth client writes once during every
            // third entry, and doesn't follow up with another write.
            let fifth = usize::from(entry % 3 == 0);
            delay.answered(carried, carried, fifth, now);
            let (wanted, _) = delay.target(now).unwrap_or((0, now));
            in_vain += usize::from(wanted > 4 + fifth);
            carried = 4 + fifth;
        }
        assert!(in_vain < 50, "{in_vain}");
    }

    #[test]
    fn clients_that_were_in_flight_join_the_next_target() {
        let (mut delay, now) = (BatchDelay::default(), Instant::now());
        // 22 clients always write again at once, and ten of them have a write in flight.
        delay.answered(3, 3, 9, now);
        assert_eq!(delay.target(now).map(|(wanted, _)| wanted), Some(12));
        delay.answered(12, 12, 10, now);
        assert_eq!(delay.target(now).map(|(wanted, _)| wanted), Some(21));
        delay.answered(21, 21, 1, now);
        assert_eq!(delay.target(now).map(|(wanted, _)| wanted), Some(21));
        // There is only one immediate retry of the delay.
        delay.answered(21, 21, 20, now);
        assert!(delay.target(now).is_some());
        delay.answered(40, 40, 40, now);
        assert_eq!(delay.target(now), None);
    }

    #[test]
    fn a_single_client_is_not_delayed_and_delays_are_short() {
        let (mut delay, now) = (BatchDelay::default(), Instant::now());
        delay.answered(1, 1, 0, now);
        assert_eq!(delay.target(now), None);
        for (clients, wait) in [(MANY - 1, DELAY), (64, DELAY_FOR_MANY)] {
            let mut delay = BatchDelay::default();
            delay.answered(clients, clients, 0, now);
            assert_eq!(delay.target(now), Some((clients - clients / 16, now + wait)));
            assert_eq!(delay.target(now + wait), None);
        }
    }

    #[test]
    fn arrivals_extend_a_delay_up_to_its_maximum() {
        let (mut delay, begun) = (BatchDelay::default(), Instant::now());
        delay.answered(64, 64, 0, begun);
        let (mut there, mut now) = (0, begun);
        while let Some((_, until)) = delay.target(now) {
            (there, now) = (there + 1, until);
            delay.extend(there, now);
        }
        assert!((DELAY_MAX..DELAY_MAX + DELAY_FOR_MANY).contains(&(now - begun)), "{:?}", now - begun);

        let (mut delay, now) = (BatchDelay::default(), Instant::now() + DELAY_FOR_MANY);
        delay.answered(64, 64, 5, now - DELAY_FOR_MANY);
        delay.extend(5, now);
        assert_eq!(delay.target(now), None, "nobody came");
    }

    #[test]
    fn a_long_delay_for_independent_writes_does_not_pay() {
        // All clients write again after each entry, and ten more requests arrive while it is in
        // flight. The entries are sent after the delays in `waits_ms`.
        let is_waited_for_again = |waits_ms: [u64; 2]| {
            let (mut delay, begun) = (BatchDelay::default(), Instant::now());
            let at = |ms| begun + Duration::from_millis(ms);
            delay.answered(60, 60, 10, begun);
            delay.leaves(at(waits_ms[0]));
            delay.answered(70, 70, 10, at(7));
            delay.leaves(at(7 + waits_ms[1]));
            delay.answered(80, 80, 10, at(15));
            delay.target(at(15)).is_some()
        };
        // Ten requests arrive each millisecond, regardless of answers. The delay is retried once,
        // but not twice.
        assert!(!is_waited_for_again([6, 7]));
        // Nearly all arrivals are clients that were just answered.
        assert!(is_waited_for_again([1, 1]));
    }
}
