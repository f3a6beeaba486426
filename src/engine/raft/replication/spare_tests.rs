//! Tests of the spare follower's role, on a paused clock.

use futures::channel::mpsc::{UnboundedSender, unbounded};
use tokio::time::sleep;

use super::*;
use crate::{
    tests::fixtures::{blank, log_id},
    types::Vote,
};

const MS: Duration = Duration::from_millis(1);

/// A leader's stream to one follower.
struct Follower {
    requests: UnboundedSender<Request>,
    paced: stream::BoxStream<'static, Request>,
    /// The indexes of the last entry and of the last commit that have left.
    has: (u64, u64),
}

impl Follower {
    fn send(&mut self, previous: u64, last: u64, committed: u64) {
        let entries = (previous + 1..=last).map(|index| blank(log_id(1, index)));
        let request = Request {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, previous)),
            entries: entries.collect(),
            leader_commit: Some(log_id(1, committed)),
        };
        self.requests.unbounded_send(request).unwrap();
        self.receive();
    }

    fn receive(&mut self) {
        while let Some(Some(request)) = self.paced.next().now_or_never() {
            assert_eq!(request.prev_log_id.unwrap().index, self.has.0, "entries leave in order");
            self.has = (last_of(&request).unwrap().index, request.leader_commit.unwrap().index);
        }
    }
}

struct Leader {
    followers: [Follower; 2],
    last: u64,
}

impl Leader {
    fn new() -> Self {
        let spare = Spare::default();
        let followers = [(); 2].map(|()| {
            let (requests, unpaced) = unbounded();
            Follower { requests, paced: spare.pace(unpaced).boxed(), has: (0, 0) }
        });
        Self { followers, last: 0 }
    }

    /// Writes an entry, which commits `ms` after the first follower could have answered. Returns
    /// the follower that the entry has waited for, if any.
    async fn write(&mut self, answer_ms: [u32; 2]) -> Option<usize> {
        let previous = self.last;
        self.last += 1;
        let last = self.last;
        self.followers.iter_mut().for_each(|follower| follower.send(previous, last, previous));
        let held: Vec<usize> = (0..2).filter(|one| self.followers[*one].has.0 < last).collect();
        assert!(held.len() < 2, "one follower is always needed");
        let mut waited_ms = [0; 2];
        while waited_ms.iter().zip(answer_ms).all(|(waited, needed)| *waited < needed) {
            for (follower, waited) in self.followers.iter().zip(&mut waited_ms) {
                *waited += u32::from(follower.has.0 == last);
            }
            sleep(MS).await;
            self.followers.iter_mut().for_each(Follower::receive);
        }
        for follower in &mut self.followers {
            follower.send(last, last, last);
            assert_eq!(follower.has, (last, last), "a commit never waits");
        }
        held.first().copied()
    }

    /// Counts for each follower the entries that have waited.
    async fn write_many(&mut self, entries: usize, answer_ms: [u32; 2], gap: Duration) -> [usize; 2] {
        let mut held = [0; 2];
        for _ in 0..entries {
            self.write(answer_ms).await.into_iter().for_each(|follower| held[follower] += 1);
            sleep(gap).await;
        }
        held
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_busy_leader_with_quick_commits_has_a_spare() {
    assert_eq!(Leader::new().write_many(500, [1, 1], Duration::ZERO).await, [500 - ROUND_COMMITS, 0]);
    assert_eq!(Leader::new().write_many(500, [1, 1], 3 * MS).await, [0, 0], "250 entries a second");
    assert_eq!(Leader::new().write_many(500, [3, 3], Duration::ZERO).await, [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn the_role_goes_to_the_slower_follower() {
    let [quick, slow] = Leader::new().write_many(1000, [1, 2], Duration::ZERO).await;
    assert_eq!(quick, STRIKES_MAX as usize);
    assert!(slow > 800, "{slow}");
}

#[tokio::test(start_paused = true)]
async fn the_spare_gets_its_entries_when_the_other_follower_falls_silent() {
    let mut leader = Leader::new();
    leader.write_many(100, [1, 1], Duration::ZERO).await;
    let began = Instant::now();
    assert_eq!(leader.write_many(10, [1, u32::MAX], Duration::ZERO).await, [2, 0]);
    assert_eq!(began.elapsed(), 10 * MS + 2 * hold_max());
}

#[tokio::test(start_paused = true)]
async fn the_first_entry_after_a_lull_leaves_at_once() {
    let mut leader = Leader::new();
    leader.write_many(100, [1, 1], Duration::ZERO).await;
    sleep(ROUND_TIME_MAX).await;
    assert_eq!(leader.write([1, 1]).await, None);
}
