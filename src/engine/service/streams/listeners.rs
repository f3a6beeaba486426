//! The queue of those who listen to a member's heartbeats. Each round serves only so many, so more
//! listeners slow the pace instead of raising the cost.

use std::{collections::VecDeque, time::Duration};

use tokio::sync::oneshot;

/// The time between two rounds, and between a listener's heartbeats at the full pace.
pub(super) const ROUND: Duration = Duration::from_millis(250);
/// A round serves this many listeners, unless a listener would then wait over `ROUNDS_MAX` rounds.
const LISTENERS_PER_ROUND: usize = 250;
const ROUNDS_MAX: usize = 18;
/// Covers a busy machine, and one lost packet.
const MARGIN: Duration = Duration::from_millis(200);

/// The listeners of one member.
#[derive(Default)]
pub(crate) struct Listeners {
    waiting: VecDeque<oneshot::Sender<()>>,
    /// Whether a task runs the rounds.
    pub(crate) has_task: bool,
    /// The times of the last two confirmations. The shorter one counts, because an election holds
    /// up only one.
    confirmations: [Duration; 2],
}

impl Listeners {
    fn per_round(&self) -> usize {
        LISTENERS_PER_ROUND.max(self.waiting.len().div_ceil(ROUNDS_MAX))
    }

    /// Adds a listener. Also returns the time within which its turn should come.
    pub(crate) fn push(&mut self) -> (oneshot::Receiver<()>, Duration) {
        let (sender, turn) = oneshot::channel();
        self.waiting.push_back(sender);
        let rounds = self.waiting.len().div_ceil(self.per_round()) as u32;
        let confirmation = self.confirmations[0].min(self.confirmations[1]);
        (turn, ROUND * rounds + confirmation * 2 + MARGIN)
    }

    pub(crate) fn note_confirmation(&mut self, took: Duration) {
        self.confirmations = [self.confirmations[1], took];
    }

    /// Serves all whose turn has come in this time, so that a slow round doesn't delay the rest.
    pub(crate) fn serve(&mut self, elapsed: Duration) {
        let mut due = self.per_round() * elapsed.div_duration_f64(ROUND).round().max(1.0) as usize;
        while due > 0
            && let Some(listener) = self.waiting.pop_front()
        {
            due -= usize::from(listener.send(()).is_ok());
        }
    }

    /// Forgets the listeners that have gone. Returns true if that ends the task.
    pub(crate) fn is_deserted(&mut self) -> bool {
        self.waiting.retain(|listener| !listener.is_closed());
        self.has_task = !self.waiting.is_empty();
        !self.has_task
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the heartbeats in a round, and the time that the last listener was promised.
    fn pace(listeners: usize, elapsed: Duration) -> (usize, Duration) {
        let mut queue = Listeners::default();
        let turns: Vec<_> = (0..listeners).map(|_| queue.push()).collect();
        queue.serve(elapsed);
        (listeners - queue.waiting.len(), turns[listeners - 1].1)
    }

    #[test]
    fn more_listeners_slow_the_pace_down_to_a_limit() {
        let ms = Duration::from_millis;
        assert_eq!(pace(1, ROUND), (1, ms(450)));
        assert_eq!(pace(250, ROUND), (250, ms(450)));
        assert_eq!(pace(500, ROUND), (250, ms(700)));
        assert_eq!(pace(4500, ROUND), (250, ms(4700)));
        assert_eq!(pace(10_000, ROUND), (556, ms(4700)));
    }

    #[test]
    fn the_round_after_an_election_makes_up_for_it() {
        assert_eq!(pace(4000, ROUND * 3).0, 750);
    }

    #[test]
    fn listeners_that_have_gone_take_no_turn() {
        let mut queue = Listeners::default();
        (0..1000).for_each(|_| drop(queue.push()));
        let (mut turn, _) = queue.push();
        queue.serve(ROUND);
        assert_eq!(turn.try_recv(), Ok(()));
        assert!(queue.is_deserted());
    }
}
