//! Delays the next entry of the log, or the next round of reads, briefly, so that clients answered
//! just now can join it.
//!
//! Clients that write again as soon as they are answered split into two halves: one half's entry is
//! on its way while the other half queues, and each entry, which costs the same whatever it holds,
//! carries half of the writes. A short delay joins the halves. It pays only if those clients do
//! come back, which shows in the next entry: while one that carries nearly all of them is on its
//! way, hardly anything new arrives. Where writes arrive whether or not others were answered, a
//! delay is lost time, and is tried more and more rarely.
//!
//! The idea is that of PostgreSQL's `commit_delay` and `commit_siblings`.

use std::time::Duration;

use tokio::time::Instant;

/// The delay after the last arrival, unless another one is given. Timers are as fine as a
/// millisecond, so it can be one more.
const DELAY: Duration = Duration::from_millis(1);
/// The delay for many clients: answering them one by one takes the processors as long as this.
const DELAY_FOR_MANY: Duration = Duration::from_millis(3);
/// A delay ends after this, however many still arrive.
const DELAY_MAX: Duration = Duration::from_millis(10);
/// The smallest batch that is delayed: a single client has nobody to wait for.
const BATCH_MIN: usize = 2;
/// Batches that leave without a delay after one that didn't pay: doubled each time, up to the
/// maximum.
const PAUSE_MIN: u32 = 1;
const PAUSE_MAX: u32 = 1024;
/// From this size on some requests of a batch may be missing, and it counts as complete all the
/// same.
pub const MANY: usize = 16;
/// After so many delays in a row that paid, the pauses begin small again. One is enough for a batch
/// of [`MANY`].
const PROVEN: u32 = 4;

/// Decides whether the next batch is delayed, from what became of the last ones.
#[derive(Debug)]
pub struct BatchDelay {
    delay: Duration,
    /// What the next batch waits for.
    target: Option<Target>,
    /// Delays in a row that paid.
    paid: u32,
    /// The last delay was repeated at once, with a larger target.
    repeated: bool,
    /// Batches before the next try.
    pausing: u32,
    /// Batches between the next two tries.
    pause: u32,
}

/// The batch that a delay waits for.
#[derive(Clone, Copy, Debug)]
struct Target {
    /// Requests that it should have.
    requests: usize,
    /// Those of them that were queued when the delay began.
    queued_before: usize,
    begun: Instant,
    /// Those that were queued at the last look.
    queued: usize,
    /// The delay ends then, unless more have arrived.
    until: Instant,
    /// When the batch left.
    left: Option<Instant>,
}

impl Default for BatchDelay {
    fn default() -> Self {
        Self::new(DELAY)
    }
}

impl BatchDelay {
    /// With this delay after the last arrival.
    pub fn new(delay: Duration) -> Self {
        Self { delay, target: None, paid: 0, repeated: false, pausing: 0, pause: PAUSE_MIN }
    }

    /// Notes that `answered` requests are answered now, which unblocks so many callers, while
    /// `queued` others arrived meanwhile.
    pub fn answered(&mut self, answered: usize, unblocked: usize, queued: usize, now: Instant) {
        let clients = unblocked + queued;
        let target = self.target.take();
        let paid = target.is_some_and(|target| target.paid(answered, queued, now));
        // All came, and others meanwhile, who may have been on their way when the target was set.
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

    /// Some of the clients that the delay waits for were busy until now: begins it anew.
    pub fn restart(&mut self, now: Instant) {
        if let Some(target) = self.target {
            self.target = Some(Target { until: now + self.delay_for(target.requests), ..target });
        }
    }

    /// How many requests the next batch waits for, and until when, if it is delayed at all.
    pub fn target(&self, now: Instant) -> Option<(usize, Instant)> {
        self.target.filter(|target| now < target.until).map(|target| (target.requests, target.until))
    }

    /// The delay is over with so many queued: it is extended as long as more arrive each time.
    pub fn extend(&mut self, queued: usize, now: Instant) {
        if let Some(target) = self.target.filter(|target| queued > target.queued && now < target.begun + DELAY_MAX) {
            self.target = Some(Target { queued, until: now + self.delay_for(target.requests), ..target });
        }
    }

    /// The batch leaves now.
    pub fn leaves(&mut self, now: Instant) {
        if let Some(target) = &mut self.target {
            target.left.get_or_insert(now);
        }
    }
}

impl Target {
    /// Whether the delay was worth it for a batch of so many, which is answered now: few requests
    /// arrived while it was on its way, and at a lower rate than during the delay.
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

/// How many requests make a batch of this target complete.
fn most(requests: usize) -> usize {
    if requests < MANY { requests } else { requests - requests / 4 }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What entries carry, and whether they waited. `back` clients write again at once when they
    /// are answered; while an entry is on the way so many `others` come, and as many more while one
    /// waits in vain.
    fn entries(back: usize, others: usize) -> Vec<(usize, bool)> {
        let (mut delay, now) = (BatchDelay::default(), Instant::now());
        // They begin in two halves.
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
            // A caller that is back, and misses this batch, waits for the next one.
            waiting = (back - back.min(came)) + others;
            carried = came;
            all.push((came, wanted.is_some()));
        }
        all
    }

    #[test]
    fn two_halves_become_one_and_stay_so() {
        for clients in [2, 3, 8, 64, 100] {
            let all = entries(clients, 0);
            let most = clients - clients / 16;
            assert!(all.iter().all(|(carried, waited)| *carried >= most && *waited), "{clients}: {all:?}");
        }
    }

    #[test]
    fn those_who_come_anyway_are_waited_for_ever_more_rarely() {
        for others in [1, 2, 5, 20] {
            let waits = entries(0, others).iter().filter(|(_, waited)| *waited).count();
            assert!((1..30).contains(&waits), "{others}: {waits} waits");
        }
    }

    #[test]
    fn whoever_is_seldom_there_is_not_waited_for() {
        let (mut delay, now) = (BatchDelay::default(), Instant::now());
        let (mut in_vain, mut carried) = (0, 4);
        for entry in 0..1000 {
            // Four come back at once each time; each third time a fifth has come who doesn't.
            let fifth = usize::from(entry % 3 == 0);
            delay.answered(carried, carried, fifth, now);
            let (wanted, _) = delay.target(now).unwrap_or((0, now));
            in_vain += usize::from(wanted > 4 + fifth);
            carried = 4 + fifth;
        }
        assert!(in_vain < 50, "{in_vain}");
    }

    #[test]
    fn who_was_on_the_way_when_it_was_counted_is_waited_for_at_once() {
        let (mut delay, now) = (BatchDelay::default(), Instant::now());
        // Of 22 who come back at once each time, ten are on their way.
        delay.answered(3, 3, 9, now);
        assert_eq!(delay.target(now).map(|(wanted, _)| wanted), Some(12));
        delay.answered(12, 12, 10, now);
        assert_eq!(delay.target(now).map(|(wanted, _)| wanted), Some(21));
        delay.answered(21, 21, 1, now);
        assert_eq!(delay.target(now).map(|(wanted, _)| wanted), Some(21));
        // But not a third time.
        delay.answered(21, 21, 20, now);
        assert!(delay.target(now).is_some());
        delay.answered(40, 40, 40, now);
        assert_eq!(delay.target(now), None);
    }

    #[test]
    fn one_alone_waits_for_nobody_and_nobody_waits_for_long() {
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
    fn as_long_as_more_come_the_rest_are_waited_for_but_not_for_ever() {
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
    fn a_long_wait_for_those_who_come_anyway_does_not_pay_however_many_they_become() {
        // All come back each time, and ten more while an entry is on the way, which leaves after
        // each of these waits.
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
        // Ten come each millisecond, answered or not. It is tried for more at once, but not a third
        // time.
        assert!(!is_waited_for_again([6, 7]));
        // Hardly any come that weren't answered.
        assert!(is_waited_for_again([1, 1]));
    }
}
