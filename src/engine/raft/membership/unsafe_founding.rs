//! Raises an alarm about a configuration that could found a second cluster.
//!
//! A founder with an empty disk can't tell its first start from a lost disk, so it asks the other
//! founders. Asking protects the cluster only if every possible majority of the current voters
//! includes this member or another of its configured founders.

use std::collections::BTreeSet;

use ringfence_consensus::{AlarmKind, Member};

use super::parts::Parts;
use crate::{
    alarms::{alarm, named},
    handle::membership,
};

/// Raises or clears the alarm. `founders` is empty if this member joins an existing cluster, and
/// `have_run` has the members that were ever seen running.
pub fn review(parts: &Parts, founders: &[Member], have_run: &BTreeSet<u64>) {
    let (own, alarms, members) = (parts.settings.id, &parts.admission.alarms, membership(&parts.raft));
    let mut sets = members.get_joint_config().clone();
    // Include learners: they are about to become voters, and the operator should be warned in
    // advance.
    sets.push(members.nodes().map(|(id, _)| *id).collect());
    sets.retain(|set| !set.is_empty());
    let founders = founders.iter().map(|founder| founder.id).collect();
    match danger(own, &founders, &parts.settings.found_without, have_run, &sets) {
        Some(message) => alarms.raise(own, alarm(AlarmKind::UnsafeFounding, message)),
        None => alarms.clear(AlarmKind::UnsafeFounding, own),
    }
}

/// Describes the danger and its remedy. Returns `None` if the configuration is safe.
fn danger(
    own: u64,
    founders: &BTreeSet<u64>,
    without: &BTreeSet<u64>,
    have_run: &BTreeSet<u64>,
    voter_sets: &[BTreeSet<u64>],
) -> Option<String> {
    if founders.is_empty() {
        return None;
    }
    let risk = format!("member {own} could found a second cluster if it lost its disk");
    let ran: BTreeSet<u64> = without & have_run;
    if !ran.is_empty() {
        return Some(format!(
            "{risk}, because its found_without names {}, which has run. Remove found_without or set join = true, and restart it",
            named(&ran)
        ));
    }
    let asked = founders - without;
    let unasked =
        voter_sets.iter().find_map(|voters| Some(voters - &asked).filter(|it| 2 * it.len() >= voters.len()))?;
    Some(format!(
        "{risk}, because it wouldn't ask {}. Set join = true or list all members in members, and restart it",
        named(&unasked)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_unsafe(founders: &[u64], without: &[u64], have_run: &[u64], voters: u64) -> bool {
        let [founders, without, have_run] = [founders, without, have_run].map(|ids| ids.iter().copied().collect());
        danger(1, &founders, &without, &have_run, &[(1..=voters).collect()]).is_some()
    }

    #[test]
    fn a_founder_must_ask_most_voters() {
        assert!(!is_unsafe(&[1], &[], &[], 1));
        assert!(is_unsafe(&[1], &[], &[], 2));
        assert!(is_unsafe(&[1, 2], &[], &[], 5));
        assert!(!is_unsafe(&[1, 2, 3], &[], &[], 5));
        assert!(is_unsafe(&[1, 2, 3], &[], &[], 6));
        assert!(!is_unsafe(&[1, 2, 3], &[], &[], 1), "a restored member lists its learners");
        assert!(!is_unsafe(&[], &[3], &[3], 5), "the member joins");
    }

    #[test]
    fn found_without_must_be_removed_once_the_member_has_run() {
        assert!(!is_unsafe(&[1, 2, 3], &[3], &[2], 3));
        assert!(is_unsafe(&[1, 2, 3], &[3], &[2, 3], 3));
        assert!(is_unsafe(&[1, 2, 3], &[3], &[], 4));
    }
}
