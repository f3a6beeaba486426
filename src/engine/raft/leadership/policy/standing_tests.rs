//! Scripts for the start of an election. The leader has the id 1, the election timeouts are 300 and
//! 500 ms, and the times are in milliseconds.

use std::time::{Duration, Instant};

use super::{Cause, Own, Policy, Sign, Trust};
use crate::{
    leadership::{table::Table, timeouts::Timeouts},
    types::LeaderId,
};

const MS: Duration = Duration::from_millis(1);
const LEADER: LeaderId = LeaderId { term: 1, node_id: 1 };
const NOTHING: [&str; 0] = [];

/// One of five voters, which has just heard its leader.
struct Follower {
    policy: Policy,
    now: Instant,
    own: Own,
    trust: Trust,
}

impl Follower {
    fn new(id: u64) -> Self {
        let now = Instant::now();
        let voters = vec![(1..=5).collect()];
        let own = Own { id, voters, follows: Some(LEADER), may_elect: true, ..Own::default() };
        let policy = Policy::new(now, Timeouts::new(300 * MS, 500 * MS));
        let mut follower = Self { policy, now, own, trust: Trust::Hears };
        follower.hear();
        assert_eq!(follower.wait(0, None), NOTHING);
        follower
    }

    fn hear(&mut self) {
        self.own.last_heard = Some(Duration::ZERO);
    }

    fn pause(&mut self, time: Duration) {
        self.now += time;
        self.own.last_heard = self.own.last_heard.map(|heard| heard + time);
    }

    /// Steps the policy at once, and then whenever it asks to be.
    fn wait(&mut self, ms: u32, mut sign: Option<Sign>) -> Vec<String> {
        let (began, mut changes) = (self.now, Vec::new());
        loop {
            let decided = self.policy.step(self.now, &self.own, &Table::default(), sign.take());
            let waited = self.now - began;
            let trust = match decided.trust {
                same if same == std::mem::replace(&mut self.trust, same) => None,
                Trust::Hears => Some("hears"),
                Trust::Misses(_) => Some("misses"),
                Trust::NoLeader => Some("has no leader"),
            };
            let stands = decided.stands.map(|(_, cause)| if cause == Cause::Dead { "takes over" } else { "asks" });
            changes.extend(trust.into_iter().chain(stands).map(|what| format!("{} {what}", waited.as_millis())));
            if waited >= ms * MS {
                return changes;
            }
            self.pause(decided.next.unwrap_or(Duration::MAX).min(ms * MS - waited));
        }
    }
}

#[test]
fn the_voters_stand_in_turn_against_a_silent_leader() {
    for (id, turn) in [(2, "300 asks"), (3, "350 asks"), (5, "450 asks")] {
        assert_eq!(Follower::new(id).wait(2000, None), ["300 misses", turn]);
    }
}

#[test]
fn a_voter_stands_once_in_each_silence() {
    let mut follower = Follower::new(2);
    assert_eq!(follower.wait(1000, None), ["300 misses", "300 asks"]);
    follower.hear();
    assert_eq!(follower.wait(1000, None), ["0 hears", "300 misses", "300 asks"]);
}

#[test]
fn a_follower_blames_no_leader_for_its_own_pause() {
    let mut follower = Follower::new(2);
    follower.pause(5000 * MS);
    assert_eq!(follower.wait(1000, None), ["250 misses", "250 asks"]);
}

#[test]
fn a_weaker_candidate_ends_the_wait_for_the_turn() {
    let mut follower = Follower::new(5);
    assert_eq!(follower.wait(310, Some(Sign::WeakerCandidate)), ["300 misses"], "the leader was still heard");
    assert_eq!(follower.wait(1000, Some(Sign::WeakerCandidate)), ["0 asks"]);
}

#[test]
fn the_voters_stand_in_turn_once_the_leaders_port_is_closed() {
    for (id, turn) in [(2, "0 takes over"), (3, "50 takes over"), (5, "150 takes over")] {
        assert_eq!(Follower::new(id).wait(290, Some(Sign::PortClosed(LEADER))), [turn]);
    }
}

#[test]
fn a_closed_port_says_nothing_about_the_next_leader() {
    let mut follower = Follower::new(5);
    assert_eq!(follower.wait(100, Some(Sign::PortClosed(LEADER))), NOTHING);
    follower.own.follows = Some(LeaderId { term: 2, node_id: 2 });
    assert_eq!(follower.wait(290, Some(Sign::PortClosed(LEADER))), NOTHING);
    follower.own.follows = None;
    assert_eq!(follower.wait(1000, None), ["0 has no leader"]);
}

#[test]
fn a_member_that_cannot_lead_only_lets_others_stand() {
    let (mut full, learner) = (Follower::new(2), Follower::new(6));
    full.own.disk.is_full = true;
    full.own.may_elect = false;
    for mut member in [full, learner] {
        assert_eq!(member.wait(1000, Some(Sign::PortClosed(LEADER))), ["300 misses"]);
    }
}
