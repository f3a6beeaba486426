//! The log never shows conflicting owners of a lock. Also, no client believes that it owns a lock
//! after a conflicting claim was granted or, in a simulated world, after its own claim has ended.
//!
//! The second guarantee holds only if clocks drift by less than the allowed maximum.

use std::collections::BTreeMap;

use super::{
    Findings,
    facts::{Facts, say, time},
    permits::Permits,
};
use crate::history::{Action, Belief, Mode, Time};

type Owners = BTreeMap<u64, Option<Mode>>;

/// The state of one lock after the entries so far.
#[derive(Default)]
struct Lock {
    owners: Owners,
    /// The entry index and the token of the last grant. `granted_alone` is the same for the last
    /// grant that wasn't in shared mode.
    granted: Option<(u64, u64)>,
    granted_alone: Option<(u64, u64)>,
    permits: Permits,
    /// The highest number of permits ever set.
    permits_max: u32,
}

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let mut locks: BTreeMap<&str, Lock> = BTreeMap::new();
    let mut beliefs: Vec<&Belief> = facts.history.beliefs.iter().collect();
    beliefs.sort_by_key(|belief| belief.at);
    // Once a forced release of a token has begun, ignore the owner's belief that it still holds the
    // lock. The owner learns of a forced release late, or not at all.
    let taken = taken_away(facts);
    beliefs.retain(|belief| taken.get(&belief.token).is_none_or(|from| belief.at < *from));
    let mut beliefs = beliefs.into_iter().filter(|_| facts.history.clocks_within_allowance).peekable();
    let mut now = 0;
    for (&index, entry) in &facts.history.entries {
        // If an entry's apply time is unknown, use the time of the previous entry.
        now = facts.applied_at(index).unwrap_or(now).max(now);
        while let Some(belief) = beliefs.next_if(|belief| belief.at < now) {
            believes(facts, &locks, belief, findings);
        }
        for (name, set) in &entry.permits {
            let lock = locks.entry(name).or_default();
            lock.permits_max = lock.permits_max.max(*set);
        }
        for (name, lock) in &mut locks {
            lock.permits.entry(entry.permits.iter().filter(|(set, _)| set == name).map(|(_, permits)| *permits));
        }
        let mut touched = Vec::new();
        for (name, _, token) in &entry.granted {
            let lock = locks.entry(name).or_default();
            let claim = &facts.claims[token];
            if claim.granted != Some(index) || claim.ended.is_some_and(|ended| ended < index) {
                findings.broken(now, format!("{name}: token {token} was granted again in entry {index}"));
            }
            lock.owners.insert(*token, claim.mode);
            lock.granted = Some((index, *token));
            if claim.mode.is_some_and(|mode| mode != Mode::Shared) {
                lock.granted_alone = lock.granted;
            }
            touched.push(name);
        }
        for (name, _, token) in &entry.ended {
            if let Some(lock) = locks.get_mut(name.as_str()) {
                lock.owners.remove(token);
            }
        }
        for name in touched {
            let Lock { owners, permits, .. } = &locks[name.as_str()];
            findings.judged_if("one_owner: log", owners.values().any(Option::is_some));
            if !share(owners, permits) {
                findings.broken(now, format!("{name}: after entry {index} these own it together: {}", list(owners)));
            }
        }
    }
    for belief in beliefs {
        believes(facts, &locks, belief, findings);
    }
}

/// Returns true if these owners may hold the lock together.
fn share(owners: &Owners, permits: &Permits) -> bool {
    let mut known = owners.values().flatten();
    match known.next() {
        None => true,
        Some(Mode::Exclusive) => owners.len() == 1,
        Some(Mode::Shared) => known.all(|mode| *mode == Mode::Shared),
        Some(Mode::Permits(named)) => {
            owners.len() <= permits.most(*named) as usize && known.all(|mode| matches!(mode, Mode::Permits(_)))
        }
    }
}

/// Returns each token that a call released by force, alone or with its session, and the start time
/// of the first such call.
fn taken_away(facts: &Facts<'_>) -> BTreeMap<u64, Time> {
    let mut taken = BTreeMap::new();
    for call in facts.history.calls.iter().rev() {
        match call.action {
            Action::ForceRelease { token, .. } => taken.extend([(token, call.start)]),
            Action::ForceClose { session } => {
                let claims = facts.claims.iter().filter(|(_, claim)| claim.session == session);
                taken.extend(claims.map(|(token, _)| (*token, call.start)));
            }
            _ => {}
        }
    }
    taken
}

fn believes(facts: &Facts<'_>, locks: &BTreeMap<&str, Lock>, belief: &Belief, findings: &mut Findings) {
    let Belief { client, lock: name, mode, token, at } = belief;
    let who = || format!("client {client} believed at {} that it owns {name} by token {token}", time(*at));
    if facts.history.entries.is_empty() {
        return;
    }
    findings.judged("one_owner: beliefs");
    let claim = facts.claims.get(token).filter(|claim| claim.name == name);
    let granted =
        claim.and_then(|claim| claim.granted).filter(|index| facts.applied_at(*index).is_none_or(|then| then <= *at));
    let (Some(lock), Some(_), Some(claim)) = (locks.get(name.as_str()), granted, claim) else {
        findings.broken(*at, format!("{}, which wasn't granted then", who()));
        return;
    };
    if lock.owners.contains_key(token) {
        return;
    }
    let ended = claim.ended.unwrap_or_default();
    let other = match mode {
        Mode::Exclusive => lock.granted,
        Mode::Shared => lock.granted_alone,
        Mode::Permits(permits) => lock.granted.filter(|_| lock.owners.len() >= lock.permits_max.max(*permits) as usize),
    };
    if let Some((index, other)) = other.filter(|(index, other)| *index >= ended && other != token) {
        let how = how_it_ended(facts, name, *token, claim.session, ended);
        findings.broken(*at, format!("{}, and entry {index} had granted it to token {other}\n{how}", who()));
    } else if facts.history.entries.get(&ended).is_some_and(|entry| entry.clock_ms.is_some())
        && facts.shown_at(ended) < *at
    {
        // Only a replica's own report has the exact time of the end.
        let how = how_it_ended(facts, name, *token, claim.session, ended);
        findings.broken(*at, format!("{}, which the cluster had freed\n{how}", who()));
    }
}

/// Describes how a claim ended.
fn how_it_ended(facts: &Facts<'_>, name: &str, token: u64, session: u64, ended: u64) -> String {
    let at = facts.shown_at(ended);
    let expired = facts.history.entries.get(&ended).is_some_and(|entry| entry.expired.contains(&session));
    let begun = facts.history.calls.iter().filter(|call| call.start <= at);
    let mut asked = begun.filter(|call| match &call.action {
        Action::Release { lock, token: released, .. } => lock == name && *released == token,
        Action::CloseSession { session: closed } => *closed == session,
        _ => false,
    });
    let why = match asked.next_back() {
        _ if expired => "its session expired".to_owned(),
        Some(call) => format!("asked for by {}", say(call)),
        None => "nobody had asked for that, nor did its session expire".to_owned(),
    };
    format!("token {token} had ended in entry {ended}, at {}: {why}", time(at))
}

fn list(owners: &Owners) -> String {
    let owners = owners.iter().map(|(token, mode)| match mode {
        Some(mode) => format!("{token} ({mode})"),
        None => token.to_string(),
    });
    owners.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::super::hand::*;
    use super::check;
    use crate::history::*;

    fn granted(modes: &[Mode]) -> History {
        of_log((1..).zip(modes).map(|(n, mode)| (n * 10, claims("l", n, n, *mode, true))).collect())
    }

    /// Builds a history in which token 1 owns the lock until time 20, and token 2 from then on.
    fn handed_over() -> History {
        of_log(vec![
            (10, claims("l", 1, 1, X, true)),
            (15, claims("l", 2, 2, X, false)),
            (20, leaves("l", 1, 1, 3, &[("l", 2, 2)])),
        ])
    }

    fn believed(at: u64, token: u64) -> History {
        let beliefs = vec![Belief { client: 1, lock: "l".into(), mode: X, token, at }];
        History { beliefs, ..handed_over() }
    }

    #[test]
    fn owners_that_share_are_accepted() {
        accepts(check, &handed_over());
        accepts(check, &granted(&[Mode::Shared, Mode::Shared, Mode::Shared]));
        accepts(check, &granted(&[Mode::Permits(2), Mode::Permits(2)]));
    }

    #[test]
    fn owners_that_cannot_share_are_rejected() {
        for modes in [
            &[X, X][..],
            &[X, Mode::Shared],
            &[Mode::Shared, X],
            &[Mode::Permits(1), Mode::Permits(1)],
            &[Mode::Shared, Mode::Permits(3)],
        ] {
            rejects(check, &granted(modes), "together");
        }
        let mut again = handed_over();
        again.entries.get_mut(&3).unwrap().granted.push(("l".into(), 1, 1));
        rejects(check, &again, "granted again");
    }

    #[test]
    fn set_permits_override_those_that_claims_state() {
        let with = |set: &[u32]| {
            let mut history = granted(&[Mode::Permits(2), Mode::Permits(2), Mode::Permits(2)]);
            for (index, set) in (1..).zip(set) {
                history.entries.get_mut(&index).expect("an entry").permits.push(("l".into(), *set));
            }
            history
        };
        accepts(check, &with(&[3]));
        rejects(check, &with(&[3, 2, 2]), "together");
        // Lowering the number of permits evicts no owner. Also, a claim in the same entry as the
        // change may have been granted before the number was lowered.
        accepts(check, &with(&[3, 3, 1]));
        rejects(check, &with(&[3, 0, 0]), "together");
    }

    #[test]
    fn a_belief_before_the_next_grant_is_accepted() {
        accepts(check, &believed(19, 1));
        accepts(check, &believed(20, 2));
        accepts(check, &believed(99, 2));
        // The guarantee doesn't hold if clocks drift by more than the allowed maximum.
        let wild = History { clocks_within_allowance: false, ..believed(30, 1) };
        accepts(check, &wild);
        // The claim has ended, but no other claim has been granted yet.
        let mut free = believed(30, 1);
        free.entries.get_mut(&3).unwrap().granted.clear();
        accepts(check, &free);
    }

    #[test]
    fn a_belief_after_the_next_grant_is_rejected() {
        rejects(check, &believed(20, 1), "token 2");
        rejects(check, &believed(99, 1), "token 2");
        rejects(check, &believed(12, 2), "wasn't granted then");
        rejects(check, &believed(30, 7), "wasn't granted then");
    }

    #[test]
    fn a_reader_that_believes_while_a_writer_was_granted_is_rejected() {
        let mut history = of_log(vec![
            (10, claims("l", 1, 1, Mode::Shared, true)),
            (20, leaves("l", 1, 1, 2, &[])),
            (30, claims("l", 2, 3, Mode::Shared, true)),
            (40, leaves("l", 2, 3, 4, &[])),
            (50, claims("l", 3, 5, X, true)),
        ]);
        let at = |at| vec![Belief { client: 1, lock: "l".into(), mode: Mode::Shared, token: 1, at }];
        history.beliefs = at(35);
        accepts(check, &history);
        history.beliefs = at(50);
        rejects(check, &history, "token 5");
    }

    #[test]
    fn a_belief_that_outlasts_its_claim_is_rejected_without_a_successor() {
        let alone = |at| {
            let mut history = believed(at, 1);
            history.entries.insert(3, Entry { clock_ms: Some(0), ..leaves("l", 1, 1, 3, &[]) });
            history
        };
        accepts(check, &alone(19));
        rejects(check, &alone(21), "had freed");
    }
}
