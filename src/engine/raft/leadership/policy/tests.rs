//! Scripts for the policy. Each sets a scene, lets time pass, and compares the decisions that
//! change, with their times in seconds. The election timeout is 0.5 s, and this member has the id
//! 1.

use std::time::{Duration, Instant};

use ringfence_proto::v1::{MemberStatus, PeerLink};

use super::{Contact, Decisions, Own, Policy};
use crate::{
    leadership::{
        table::{Answer, Table},
        timeouts::Timeouts,
    },
    network::traffic::Sending,
};

const MIB: usize = 1 << 20;
const NOTHING: [&str; 0] = [];

struct Scene {
    policy: Policy,
    now: Instant,
    own: Own,
    table: Table,
    /// The answers of members 2, 3, …; `None` for one that is down.
    peers: Vec<Option<(MemberStatus, u32, u64)>>,
    decided: Decisions,
}

impl Scene {
    /// A healthy cluster of this many voters, whose logs end at entry 10.
    fn new(voters: u64, leader: u64) -> Self {
        let status = MemberStatus { leader, term: 1, last_log_index: 10, applied_index: 10, ..Default::default() };
        let (now, silence, voters_set) = (Instant::now(), Some(Duration::ZERO), vec![(1..=voters).collect()]);
        let own = Own { id: 1, term: 1, leader: Some(leader), silence, voters: voters_set, ..Own::default() };
        let matched = (1..=voters).map(|id| (id, 10)).collect();
        let own = Own { configuration: 5, is_member: true, last: 10, committed: 10, applied: 10, matched, ..own };
        let (policy, peers) =
            (Policy::new(now, Timeouts::new(Duration::from_millis(300), Duration::from_millis(500))), 2..=voters);
        let peers = peers.map(|_| Some((status.clone(), 0, 0))).collect();
        let mut scene = Self { policy, now, own, table: Table::default(), peers, decided: Decisions::default() };
        assert_eq!(scene.pass(6), NOTHING);
        scene
    }

    fn peer(&mut self, id: usize) -> &mut (MemberStatus, u32, u64) {
        self.peers[id - 2].as_mut().unwrap()
    }

    /// Appends an entry that only these members get.
    fn append(&mut self, to: &[u64]) {
        self.own.last += 1;
        self.own.matched.extend(to.iter().map(|id| (*id, self.own.last)));
    }

    fn pass(&mut self, seconds: u32) -> Vec<String> {
        self.pass_while(seconds, |_| {})
    }

    /// Calls `each_tick` eight times a second. Leaves the alarm out if this member leads.
    fn pass_while(&mut self, seconds: u32, mut each_tick: impl FnMut(&mut Self)) -> Vec<String> {
        let mut changes = Vec::new();
        for tick in 1..=seconds * 8 {
            self.now += Duration::from_millis(125);
            each_tick(self);
            let now = self.now;
            for (id, peer) in (2..).zip(self.peers.clone()) {
                let answer = peer.map(|(status, priority, start)| Answer {
                    status,
                    priority,
                    start,
                    file_checks: None,
                    asked: now,
                    arrived: now,
                });
                let row = self.table.rows.entry(id).or_default();
                row.unanswered_since.get_or_insert(now);
                row.record(now, now, answer.ok_or_else(String::new));
            }
            let new = self.policy.step(now, &self.own, &self.table, None);
            let old = std::mem::replace(&mut self.decided, new.clone());
            let or = |value: Option<String>, none: &str| value.unwrap_or_else(|| none.to_owned());
            let words = |it: &Decisions| {
                [
                    format!("{:?}", it.contact),
                    or(it.isolation.map(|why| format!("{why:?}")), "connected"),
                    or(it.falls_silent.map(|why| format!("silent: {why:?}")), "resumes"),
                    or(
                        it.standstill.filter(|_| self.own.leader != Some(1)).map(|_| "stands still".to_owned()),
                        "applies",
                    ),
                ]
            };
            let changed = words(&new).into_iter().zip(words(&old)).filter(|(new, old)| new != old).map(|(new, _)| new);
            let hands_over = new.hands_over.map(|(why, to)| format!("to {to}: {why:?}"));
            changes.extend(changed.chain(hands_over).map(|what| format!("{} {what}", f64::from(tick) / 8.0)));
        }
        changes
    }
}

fn unacknowledged(scene: &mut Scene) {
    scene.own.silence = scene.own.silence.map(|silence| silence + Duration::from_millis(125));
}

#[test]
fn a_leader_without_a_majority_falls_silent_until_one_answers() {
    let mut scene = Scene::new(3, 1);
    let peers = std::mem::replace(&mut scene.peers, vec![None, None]);
    let expected = ["0.5 Lost", "1 silent: NoMajority", "5.125 resumes", "5.75 silent: NoMajority"];
    assert_eq!(scene.pass_while(6, unacknowledged), expected);
    assert_eq!(scene.table.unreached(), [2, 3]);
    scene.peers = peers;
    assert_eq!(scene.pass_while(1, unacknowledged), ["0.125 resumes"]);
    assert!(scene.table.unreached().is_empty());
    scene.own.silence = Some(Duration::ZERO);
    assert_eq!(scene.pass(1), ["0.125 Answering"]);
}

#[test]
fn a_leader_blames_nobody_for_its_own_pause() {
    let pause = Duration::from_secs(3);
    let mut scene = Scene::new(3, 1);
    scene.peers = vec![None, None];
    scene.now += pause;
    scene.own.silence = Some(pause);
    assert_eq!(scene.pass_while(1, unacknowledged), ["0.125 Late", "0.625 Lost"]);
    scene.own.silence = Some(Duration::ZERO);
    assert_eq!(scene.pass(1), ["0.125 Answering"]);
    assert_eq!(scene.pass_while(1, unacknowledged)[0], "0.5 Lost", "the pause excuses no later silence");
}

#[test]
fn a_leader_waits_for_a_majority_whose_disks_stall() {
    let mut scene = Scene::new(3, 1);
    (2..=3).for_each(|id| scene.peer(id).0.disk_stalled = true);
    scene.append(&[1]);
    assert_eq!(scene.pass_while(60, unacknowledged), ["0.5 Late"]);
}

#[test]
fn a_stuck_leader_waits_twice_as_long_each_time_until_a_commit() {
    let mut scene = Scene::new(3, 1);
    scene.append(&[1]);
    let expected = [
        "3.125 silent: NoCommits",
        "7.25 resumes",
        "13.25 silent: NoCommits",
        "17.375 resumes",
        "29.375 silent: NoCommits",
    ];
    assert_eq!(scene.pass(30), expected);
    scene.own.committed += 1;
    scene.append(&[1]);
    assert_eq!(scene.pass(4), ["0.125 resumes", "3.125 silent: NoCommits"]);
}

#[test]
fn only_requests_in_flight_to_a_member_that_gets_large_ones_extend_the_wait() {
    for (largest_bytes, large_lost, expected) in [(0, 0, "3.125"), (MIB, 1, "19.125"), (MIB, 2, "3.125")] {
        let mut scene = Scene::new(3, 1);
        scene.own.sending.insert(2, Sending { largest_bytes: 6 * MIB, snapshot_bytes: 0 });
        scene.pass(1);
        scene.own.sending.insert(2, Sending { largest_bytes, snapshot_bytes: 0 });
        scene.table.rows.get_mut(&2).unwrap().large_lost = large_lost;
        scene.append(&[1]);
        // Member 3 is no better linked, so the leader has no successor.
        scene.peer(3).0.links.push(loses_large(2));
        assert_eq!(scene.pass(20)[0], format!("{expected} silent: NoCommits"));
    }
}

#[test]
fn a_leader_stays_while_the_snapshot_of_a_needed_member_advances() {
    let advance = |scene: &mut Scene| scene.own.sending.entry(3).or_default().snapshot_bytes += 1;
    let mut scene = Scene::new(5, 1);
    scene.append(&[1, 2]);
    assert_eq!(scene.pass_while(600, advance), NOTHING);
    scene.own.sending.clear();
    assert_eq!(scene.pass_while(4, advance), ["3 silent: NoCommits"], "the transfer starts anew");

    let mut scene = Scene::new(5, 1);
    scene.append(&[1]);
    assert_eq!(scene.pass_while(4, advance), ["3.125 silent: NoCommits"], "the two are no majority");
}

/// Returns one character for each tick: `#` if the lease clock stands still.
fn clock(scene: &mut Scene, seconds: u32, mut each_tick: impl FnMut(&mut Scene)) -> String {
    let mut ticks = String::new();
    scene.pass_while(seconds, |scene| {
        ticks.push(if scene.decided.stops_clock { '#' } else { '.' });
        each_tick(scene);
    });
    ticks
}

#[test]
fn the_lease_clock_stands_still_from_an_overdue_commit_until_renewals_have_had_their_turn() {
    for (voters, synced) in [(1, &[][..]), (3, &[]), (3, &[1]), (3, &[2]), (5, &[1, 2])] {
        let mut scene = Scene::new(voters, 1);
        scene.append(synced);
        assert_eq!(clock(&mut scene, 2, |_| {}), ".....###########");
        assert_eq!(scene.decided.contact, Contact::Answering, "the leader still serves");
        scene.own.committed += 1;
        assert_eq!(clock(&mut scene, 1, |_| {}), "#####...");
    }
}

#[test]
fn the_lease_clock_runs_under_load_and_between_slow_commits() {
    for (ticks_per_commit, expected) in [(3, "........................"), (8, ".....########........###")] {
        let mut scene = Scene::new(3, 1);
        let mut ticks = (0..ticks_per_commit).cycle();
        scene.own.last = 1000;
        assert_eq!(clock(&mut scene, 3, |scene| scene.own.committed += u64::from(ticks.next() == Some(0))), expected);
    }
}

#[test]
fn distance_and_a_large_entry_stop_the_lease_clock_only_if_a_disk_stalls() {
    let mut scene = Scene::new(3, 1);
    scene.table.rows.get_mut(&2).unwrap().distance = Some(Duration::from_millis(600));
    scene.append(&[1]);
    assert!(!clock(&mut scene, 1, |_| {}).contains('#'));
    scene.own.sending.insert(2, Sending { largest_bytes: MIB, snapshot_bytes: 0 });
    assert!(!clock(&mut scene, 10, |_| {}).contains('#'));
    scene.peer(2).0.disk_stalled = true;
    assert_eq!(clock(&mut scene, 1, |_| {}), ".#######");
}

#[test]
fn a_members_own_pause_uses_up_no_patience() {
    let mut scene = Scene::new(3, 1);
    scene.append(&[1]);
    scene.pass(1);
    scene.now += Duration::from_secs(60);
    assert_eq!(scene.pass(1), NOTHING);
}

#[test]
fn a_leader_whose_disk_stalls_answers_its_callers_and_hands_over() {
    let mut scene = Scene::new(3, 1);
    (scene.own.disk.is_left_behind, scene.own.applied) = (true, 9);
    assert_eq!(scene.pass(1), NOTHING);
    scene.own.applied = 10;
    assert_eq!(scene.pass(1)[0], "0.125 to 0: DiskStalls");
    (scene.own.disk.is_full, scene.own.applied) = (true, 9);
    assert_eq!(scene.pass(1)[0], "0.125 to 0: DiskFull");
}

#[test]
fn leadership_moves_only_to_a_voter_that_serves_more_members() {
    let moves = |unreached: &[&[u64]], change: fn(&mut MemberStatus)| {
        let mut scene = Scene::new(unreached.len() as u64 + 1, 1);
        (2..).zip(unreached).for_each(|(id, unreached)| scene.peer(id).0.unreached = unreached.to_vec());
        change(&mut scene.peer(2).0);
        scene.pass(3)
    };
    assert_eq!(moves(&[&[1], &[1]], |_| {}), ["2.625 to 3: BetterLinked"]);
    assert_eq!(moves(&[&[], &[1]], |_| {}), ["2.625 to 2: BetterLinked"]);
    assert_eq!(moves(&[&[3], &[]], |_| {}), NOTHING, "and it stays there");
    assert_eq!(moves(&[&[3], &[2]], |_| {}), NOTHING, "followers needn't reach each other");
    assert_eq!(moves(&[&[1]], |_| {}), NOTHING, "the other voter would have no majority");
    assert_eq!(moves(&[&[], &[1]], |second| second.disk_full = true), NOTHING);
    assert_eq!(moves(&[&[], &[1]], |it| it.links.push(loses_large(3))), NOTHING);
}

fn loses_large(to: u64) -> PeerLink {
    PeerLink { to, drops_large: true, ..Default::default() }
}

#[test]
fn a_leader_hands_over_if_large_messages_cannot_reach_or_leave_it() {
    let moves = |voters: u64, is_lost: fn(u64, u64) -> bool| {
        let mut scene = Scene::new(voters, 1);
        for id in 2..=voters {
            let lost = (1..=voters).filter(|to| *to != id && is_lost(id, *to));
            scene.peer(id as usize).0.links = lost.map(loses_large).collect();
            scene.table.rows.get_mut(&id).unwrap().large_lost = if is_lost(1, id) { 2 } else { 0 };
        }
        scene.pass_while(3, |scene| {
            if let Some((_, successor)) = scene.decided.hands_over {
                scene.own.leader = Some(successor);
            }
        })
    };
    assert_eq!(moves(3, |_, to| to == 1), ["1.125 to 3: BetterLinked"]);
    assert_eq!(moves(3, |from, _| from == 1), ["2.625 to 3: BetterLinked"]);
    assert_eq!(moves(3, |from, to| from == 1 || to == 1), ["1.125 to 3: BetterLinked"]);
    assert_eq!(moves(5, |_, to| to == 1 || to == 5), ["1.125 to 4: BetterLinked"]);
    assert_eq!(moves(3, |from, to| from == 3 || to == 3), NOTHING, "a follower has the wrong MTU");
    assert_eq!(moves(3, |_, _| true), NOTHING, "no voter would do better");
}

#[test]
fn the_preferred_voter_waits_twice_as_long_after_each_hand_over() {
    let mut scene = Scene::new(3, 1);
    (scene.peer(2).1, scene.peer(3).1) = (2, 1);
    assert_eq!(scene.pass(11), ["10.125 to 2: Preferred"]);
    scene.peer(3).1 = 0;
    assert_eq!(scene.pass(60), ["19.25 to 2: Preferred", "59.375 to 2: Preferred"]);
    scene.now += Duration::from_secs(2 * 3600);
    assert_eq!(scene.pass(10), ["9.375 to 2: Preferred"]);
}

#[test]
fn a_preferred_voter_that_restarts_fails_lags_or_is_uncallable_never_leads() {
    let troubles: [fn(&mut Scene, bool); 4] = [
        |scene, now| scene.peer(2).2 += u64::from(now),
        |scene, now| scene.peer(2).0.not_ready = if now { "no leader is known" } else { "" }.to_owned(),
        |scene, _| scene.peer(2).0.applied_index = 9,
        |scene, _| scene.peer(3).0.unreached = vec![2],
    ];
    for trouble in troubles {
        let (mut scene, mut ticks) = (Scene::new(3, 1), (0..64).cycle());
        scene.peer(2).1 = 1;
        assert_eq!(scene.pass_while(100, |scene| trouble(scene, ticks.next() == Some(0))), NOTHING);
    }
}

#[test]
fn answers_distinguish_an_election_from_isolation_and_removal() {
    let hears = |leader, committed_index, ids: &[u64], waits_for: &str| {
        let (mut scene, member_ids, waits_for) = (Scene::new(3, 3), ids.to_vec(), waits_for.to_owned());
        scene.peer(2).0 = MemberStatus { leader, committed_index, member_ids, waits_for, ..Default::default() };
        (scene.own.leader, scene.peers[1]) = (None, None);
        scene.pass(6)
    };
    assert_eq!(hears(0, 20, &[1, 2, 3], ""), ["5 Unheard"], "the election takes too long");
    assert_eq!(hears(3, 20, &[1, 2, 3], ""), ["1 Unheard"]);
    assert_eq!(hears(3, 20, &[2, 3], ""), ["0.625 Removed"]);
    assert_eq!(hears(3, 4, &[2, 3], ""), ["1 Unheard"], "it hasn't heard of this member yet");
    assert_eq!(hears(3, 20, &[], ""), ["1 Unheard"], "it is of an earlier version");
    assert_eq!(hears(0, 0, &[], "its disk is empty"), ["1 Unheard"], "it can't vote");
    for (is_member, expected) in [(true, "1 Unheard"), (false, "0.625 Removed")] {
        let mut scene = Scene::new(3, 3);
        (scene.own.leader, scene.own.is_member, scene.peers) = (None, is_member, vec![None, None]);
        assert_eq!(scene.pass(6), [expected]);
    }
}

#[test]
fn a_follower_needs_a_leader_that_it_can_call_and_that_has_a_majority() {
    let mut scene = Scene::new(5, 2);
    let leader = scene.peers[0].take();
    assert_eq!(scene.pass(2), ["1.125 Unreachable(2)"]);
    scene.peers[0] = leader;
    assert_eq!(scene.pass(1), ["0.125 connected"]);
    scene.peer(2).0.cut_off = true;
    assert_eq!(scene.pass(1), ["0.125 InMinorityWith(2)"]);

    let mut scene = Scene::new(3, 2);
    scene.peers[0] = None;
    assert_eq!(scene.pass_while(2, unacknowledged), NOTHING, "a dead leader brings an election");
}

#[test]
fn a_follower_that_applies_nothing_raises_an_alarm() {
    let mut scene = Scene::new(3, 2);
    scene.peer(2).0.last_log_index = 20;
    assert_eq!(scene.pass(6), ["5 stands still"]);
    scene.own.applied += 1;
    assert_eq!(scene.pass(1), ["0.125 applies"]);
}
