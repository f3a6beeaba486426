//! When a set of locks is granted, its tokens are consecutive and come from one log entry, and the
//! caller owned all the locks at the same time. After the faults end, every requested set is
//! granted.
//!
//! If a request for a set fails and leaves claims behind, the `queue_order` checker finds them.

use crate::{
    checkers::{
        Findings,
        facts::{Facts, time},
    },
    history::{Time, coordination::SetCall},
};

/// Maximum time that a caller may wait for a set of locks after the faults end. The limit is
/// generous, because the claims of crashed clients must expire first.
const WAIT_MAX: Time = 20_000_000_000;

pub(crate) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let coordination = &facts.history.coordination;
    for set in &coordination.sets {
        let what = || format!("client {} asked for {:?} at {}", set.client, set.locks, time(set.start));
        findings.judged_if("sets: grants", set.end.is_some() && !set.tokens.is_empty());
        if let Some(end) = set.end.filter(|_| !set.tokens.is_empty())
            && let Err(why) = check_grant(facts, set, end)
        {
            findings.broken(end, format!("{}, and got the tokens {:?}: {why}", what(), set.tokens));
        }
        let waited = |(from, until): &(Time, Time)| until.saturating_sub(set.start.max(*from));
        let has_time = coordination
            .calm
            .is_some_and(|calm| waited(&calm) > WAIT_MAX && set.end.map_or(set.is_left_waiting, |end| end > calm.0));
        findings.judged_if("sets: waits", has_time);
        if let Some((_, until)) = coordination.calm.filter(|calm| set.is_left_waiting && waited(calm) > WAIT_MAX) {
            findings.broken(until, format!("{}, and still waits after the faults", what()));
        }
    }
    let Some((from, until)) = coordination.calm else { return };
    let mut late = coordination.sets.iter().filter(|set| set.start >= from && set.end.is_some()).peekable();
    findings.judged_if("sets: after the faults", late.peek().is_some());
    if late.peek().is_some() && late.all(|set| set.tokens.is_empty()) {
        findings.broken(until, "every set fails after the faults");
    }
}

fn check_grant(facts: &Facts<'_>, set: &SetCall, answered: Time) -> Result<(), &'static str> {
    if set.tokens.len() != set.locks.len() || set.tokens.windows(2).any(|pair| pair[0] + 1 != pair[1]) {
        return Err("they aren't consecutive");
    }
    if set.tokens.windows(2).any(|pair| facts.made_in.get(&pair[0]) != facts.made_in.get(&pair[1])) {
        return Err("they come from several entries");
    }
    let (mut last_granted, mut first_ended) = (0, u64::MAX);
    for (lock, token) in set.locks.iter().zip(&set.tokens) {
        let claim = facts.claims.get(token).filter(|claim| claim.name == lock).ok_or("one isn't of its lock")?;
        last_granted = last_granted.max(claim.granted.ok_or("one was never granted")?);
        first_ended = first_ended.min(claim.ended.unwrap_or(u64::MAX));
    }
    // Equal indexes are allowed, since one entry can grant a claim and then end it.
    if first_ended < last_granted || facts.shown_at(last_granted) > answered {
        return Err("they didn't own their locks at once before the answer");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{WAIT_MAX, check};
    use crate::{
        checkers::hand::*,
        history::{coordination::SetCall, *},
    };

    fn set(start: Time, end: Option<Time>, tokens: &[u64]) -> SetCall {
        let locks = vec!["a".to_owned(), "b".to_owned()];
        SetCall { client: 1, start, end, locks, tokens: tokens.to_vec(), is_left_waiting: false }
    }

    /// Builds one entry that grants lock `a` with token 1, and claims lock `b` with the token
    /// `token`.
    fn both(token: u64, granted: bool) -> Entry {
        let (mut entry, second) =
            (claims("a", 7, 1, Mode::Exclusive, true), claims("b", 7, token, Mode::Exclusive, granted));
        entry.changes.extend(second.changes);
        entry.claimed.extend(second.claimed);
        entry.granted.extend(second.granted);
        entry
    }

    /// Builds a history that applies these entries at the times 10, 20 and so on. A call that
    /// acquires a set of locks receives `tokens` at time 35.
    fn granted(entries: Vec<Entry>, tokens: &[u64]) -> History {
        let mut history = of_log((1..).map(|n| n * 10).zip(entries).collect());
        history.coordination.sets.push(set(1, Some(35), tokens));
        history
    }

    #[test]
    fn tokens_must_be_consecutive_and_from_one_entry() {
        accepts(check, &granted(vec![both(2, true)], &[1, 2]));
        rejects(check, &granted(vec![both(3, true)], &[1, 3]), "consecutive");
        let apart = vec![claims("a", 7, 1, Mode::Exclusive, true), claims("b", 7, 2, Mode::Exclusive, true)];
        rejects(check, &granted(apart, &[1, 2]), "several entries");
    }

    #[test]
    fn a_set_must_own_all_its_locks_at_once() {
        let (grant, leave) = (|| moves(&[("b", 7, 2)], &[]), || leaves("a", 7, 1, 3, &[]));
        accepts(check, &granted(vec![both(2, false), grant(), leave()], &[1, 2]));
        rejects(check, &granted(vec![both(2, false), leave(), grant()], &[1, 2]), "at once");
        rejects(check, &granted(vec![both(2, false), Entry::default(), Entry::default(), grant()], &[1, 2]), "at once");
        rejects(check, &granted(vec![both(2, false)], &[1, 2]), "never granted");
    }

    #[test]
    fn sets_must_be_granted_after_the_faults() {
        let calm = |set| {
            let mut history = calls(vec![]);
            history.coordination.calm = Some((WAIT_MAX, 3 * WAIT_MAX));
            history.coordination.sets.push(set);
            history
        };
        accepts(check, &calm(SetCall { is_left_waiting: true, ..set(2 * WAIT_MAX, None, &[]) }));
        rejects(check, &calm(SetCall { is_left_waiting: true, ..set(1, None, &[]) }), "still waits");
        accepts(check, &calm(set(1, Some(2), &[])));
        rejects(check, &calm(set(WAIT_MAX, Some(WAIT_MAX + 1), &[])), "every set fails");
    }
}
