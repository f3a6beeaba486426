//! Decides which shares a process tries to take, and how many it keeps.
//!
//! All processes compute the same plan from the same view. When some of a plan's assignments have
//! been carried out, recomputing the plan gives the same remaining assignments. So processes whose
//! views differ slightly rarely compete for a share.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap},
    time::Duration,
};

use ringfence_client::SessionId;
use tokio::time::Instant;

use super::roster::ShardsInfo;
use crate::task::hash;

/// Owned shares move only after the membership has been stable for this long. Otherwise each step
/// of a rolling deployment would move shares.
const QUIET: Duration = Duration::from_secs(3);
/// If no free share is taken within this time, the plan skips the members that were due to take a
/// share. Those members may be dead, with sessions that haven't expired yet.
const TURN: Duration = Duration::from_millis(500);

pub(super) struct Plan {
    pub(super) take: Vec<u32>,
    /// The process should give up all shares beyond this number.
    pub(super) keep: Option<u32>,
    /// The plan may change at this time, even if the view doesn't.
    pub(super) until: Option<Instant>,
}

pub(super) struct Planner {
    me: SessionId,
    quiet_at: Instant,
    /// How many shares each member owned when the last plan was computed.
    loads: BTreeMap<SessionId, u32>,
    /// The other members that are due to take free shares, each with its deadline.
    turns: BTreeMap<SessionId, Instant>,
    passed_over: BTreeSet<SessionId>,
}

impl Planner {
    pub(super) fn new(me: SessionId) -> Self {
        let (loads, turns, passed_over) = Default::default();
        Self { me, quiet_at: Instant::now(), loads, turns, passed_over }
    }

    pub(super) fn plan(&mut self, info: &ShardsInfo, now: Instant) -> Plan {
        let before = std::mem::replace(&mut self.loads, info.loads());
        let loads = &self.loads;
        let free: Vec<u32> = (0..info.count).filter(|share| !info.owners.contains_key(share)).collect();
        let has_gained = |member: &SessionId| loads.get(member).unwrap_or(&0) > before.get(member).unwrap_or(&0);
        // Reset the deadlines whenever any member has gained a share. The other members' claims may
        // just be queued in the cluster, and competing claims would delay them further.
        if loads.keys().any(has_gained) {
            self.turns.clear();
        }
        self.passed_over.extend(self.turns.iter().filter(|(_, end)| **end <= now).map(|(member, _)| *member));
        self.passed_over.retain(|member| !free.is_empty() && loads.contains_key(member) && !has_gained(member));
        if !loads.keys().eq(before.keys()) || !self.passed_over.is_empty() {
            self.quiet_at = now + QUIET;
        }
        let mut takers = loads.clone();
        takers.retain(|member, _| !self.passed_over.contains(member));
        let mut assigned = assign(&takers, &free);
        let take = assigned.remove(&self.me).unwrap_or_default();
        self.turns = assigned.keys().map(|id| (*id, self.turns.get(id).copied().unwrap_or(now + TURN))).collect();
        let times = self.turns.values().copied().chain([self.quiet_at]);
        Plan {
            take,
            keep: (self.quiet_at <= now).then(|| quota(loads, info.count, self.me)),
            until: times.filter(|time| *time > now).min(),
        }
    }
}

fn rank(member: SessionId) -> (u64, SessionId) {
    (hash(0, member), member)
}

/// Assigns the free shares to the members that own the fewest.
fn assign(loads: &BTreeMap<SessionId, u32>, free: &[u32]) -> BTreeMap<SessionId, Vec<u32>> {
    let mut smallest: BinaryHeap<_> = loads.iter().map(|(member, load)| Reverse((*load, rank(*member)))).collect();
    let mut takers = Vec::new();
    while takers.len() < free.len()
        && let Some(Reverse((load, rank))) = smallest.pop()
    {
        takers.push(rank);
        smallest.push(Reverse((load + 1, rank)));
    }
    takers.sort_unstable();
    let mut assigned = BTreeMap::<_, Vec<_>>::new();
    for ((_, member), share) in takers.into_iter().zip(free) {
        assigned.entry(member).or_default().push(*share);
    }
    assigned
}

/// The most shares that a member may keep. If shares don't divide evenly, the extra shares stay
/// with their current owners.
fn quota(loads: &BTreeMap<SessionId, u32>, count: u32, me: SessionId) -> u32 {
    let members = loads.len().max(1) as u32;
    let even = count / members;
    let ahead = loads.iter().filter(|(member, load)| **load > even && rank(**member) < rank(me)).count();
    even + u32::from((ahead as u32) < count % members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_of_a_plan_stays_while_it_is_carried_out() {
        let mut loads: BTreeMap<_, _> = (1..20).map(|member| (member, (hash(1, member) % 9) as u32)).collect();
        let mut free: Vec<u32> = (0..100).collect();
        let mut plan = assign(&loads, &free);
        while !free.is_empty() {
            let share = free.remove(hash(2, free.len() as u64) as usize % free.len());
            let (member, shares) = plan.iter_mut().find(|(_, shares)| shares.contains(&share)).unwrap();
            shares.retain(|other| *other != share);
            *loads.get_mut(member).unwrap() += 1;
            plan.retain(|_, shares| !shares.is_empty());
            assert_eq!(assign(&loads, &free), plan);
        }
    }

    #[test]
    fn owners_give_up_only_what_a_newcomer_needs() {
        let loads = BTreeMap::from([(1, 12), (2, 11), (3, 11), (4, 0)]);
        let surplus = loads.iter().map(|(member, load): (_, &u32)| load.saturating_sub(quota(&loads, 34, *member)));
        assert_eq!(surplus.sum::<u32>(), 8);
    }

    #[test]
    fn no_member_is_skipped_while_shares_are_being_taken() {
        let mut info = ShardsInfo { count: 9, members: vec![1, 2, 3], owners: BTreeMap::new(), resting: Vec::new() };
        let (mut planner, now) = (Planner::new(1), Instant::now());
        let taken = planner.plan(&info, now).take;
        info.owners.extend(taken.into_iter().map(|share| (share, crate::ShareOwner { session: 1, token: 1 })));
        assert!(planner.plan(&info, now + TURN).take.is_empty());
        assert_eq!(planner.plan(&info, now + 2 * TURN).take.len(), 6);
    }

    #[test]
    fn a_member_that_takes_nothing_is_skipped() {
        let info = ShardsInfo { count: 8, members: vec![1, 2], owners: BTreeMap::new(), resting: Vec::new() };
        let (mut planner, now) = (Planner::new(1), Instant::now());
        let first = planner.plan(&info, now);
        assert_eq!((first.take.len(), first.keep, first.until), (4, None, Some(now + TURN)));
        assert_eq!(planner.plan(&info, now + TURN).take.len(), 8);
    }
}
