//! Each lock is linearizable: some order of the calls on that lock respects real time and explains
//! every answer.
//!
//! The checker ignores revisions, and uses a token only to identify a claim. A claim becomes an
//! owner at most once. It stops being an owner when it is released, or when its session is closed
//! or expires. A session may expire one TTL after its last acknowledged renewal was sent, or at any
//! later time.
//!
//! With many waiters and shared owners, there are too many orders to try them all. So the search
//! first tries the order in the log, and tries other orders only if that order doesn't explain the
//! answers.

use std::collections::{BTreeMap, BTreeSet};

use super::Findings;
use super::facts::{Facts, say};
use super::leases::lease_ends;
use super::search::{Model, Order, Timed, search};
use crate::history::{Action, Answer, Call, Ended, Mode, Time};

/// Maximum search steps for one lock.
const STEPS_MAX: u64 = 1_000_000;

#[derive(Clone, Debug)]
enum Op {
    /// The claim with this token becomes an owner. The mode is `None` if no call specifies it.
    Grant(u64, Option<Mode>),
    /// Removes these tokens from the owners. Tokens that aren't owners are ignored.
    Leave(BTreeSet<u64>),
    Owners(Vec<u64>),
    Owner(u64),
    NotOwner(u64),
    /// Sets the number of permits. `None` means that each claim's own number of permits applies.
    Permits(Option<u32>),
}

impl Op {
    fn say(&self) -> String {
        match self {
            Op::Grant(token, _) => format!("that token {token} becomes an owner"),
            Op::Leave(tokens) => format!("that {tokens:?} leave"),
            Op::Owners(owners) => format!("that {owners:?} are the owners"),
            Op::Owner(token) => format!("that token {token} is an owner"),
            Op::NotOwner(token) => format!("that token {token} is no owner"),
            Op::Permits(permits) => format!("that the permits are {permits:?}"),
        }
    }
}

/// The owners' tokens and modes.
type Owners = BTreeMap<u64, Option<Mode>>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    owners: Owners,
    /// The number of permits, if a call has set it.
    permits: Option<u32>,
}

struct Lock {
    /// For each claim, the earliest time at which it may disappear without a recorded call, such as
    /// by expiry.
    goes: BTreeMap<u64, Time>,
    /// The numbers of permits that unanswered calls may have set, each with the start time of the
    /// call.
    permits: Vec<(Time, Option<u32>)>,
}

impl Model for Lock {
    type State = State;
    type Op = Op;

    fn step(&self, state: &State, op: &Op) -> Option<State> {
        let State { owners, permits } = state;
        let same = |is_so: bool| is_so.then(|| state.clone());
        match op {
            Op::Grant(token, mode) => {
                let mut after = owners.clone();
                let granted = fits(state, *mode) && after.insert(*token, *mode).is_none();
                granted.then_some(State { owners: after, permits: *permits })
            }
            Op::Leave(tokens) => {
                let left = owners.iter().filter(|(token, _)| !tokens.contains(token)).map(|(k, v)| (*k, *v));
                Some(State { owners: left.collect(), permits: *permits })
            }
            Op::Permits(permits) => Some(State { owners: owners.clone(), permits: *permits }),
            Op::Owners(said) => same(owners.keys().eq(said)),
            Op::Owner(token) => same(owners.contains_key(token)),
            Op::NotOwner(token) => same(!owners.contains_key(token)),
        }
    }

    fn reads_only(&self, op: &Op) -> bool {
        matches!(op, Op::Owners(_) | Op::Owner(_) | Op::NotOwner(_))
    }

    fn by_itself(&self, state: &State, until: Time) -> Vec<State> {
        let gone = |token: &&u64| self.goes.get(token).is_some_and(|from| *from <= until);
        let without = |token: &u64| {
            let mut after = state.clone();
            after.owners.remove(token);
            after
        };
        let set = self.permits.iter().filter(|(from, permits)| *from <= until && *permits != state.permits);
        let set = set.map(|(_, permits)| State { permits: *permits, ..state.clone() });
        state.owners.keys().filter(gone).map(without).chain(set).collect()
    }
}

fn fits(State { owners, permits: set }: &State, mode: Option<Mode>) -> bool {
    match mode {
        None => !owners.values().any(|other| *other == Some(Mode::Exclusive)),
        Some(Mode::Exclusive) => owners.is_empty(),
        Some(Mode::Shared) => owners.values().all(|other| matches!(other, None | Some(Mode::Shared))),
        Some(Mode::Permits(permits)) => {
            owners.len() < set.unwrap_or(permits) as usize
                && owners.values().all(|other| matches!(other, None | Some(Mode::Permits(_))))
        }
    }
}

/// One claim, as the calls describe it.
struct Claim {
    mode: Option<Mode>,
    session: Option<u64>,
    start: Time,
    end: Time,
    goes: Option<Time>,
}

pub(super) fn check(facts: &Facts<'_>, findings: &mut Findings) {
    let ends = lease_ends(facts.history);
    let mut locks: BTreeMap<&str, Vec<&Call>> = BTreeMap::new();
    let mut closing = Vec::new();
    for call in &facts.history.calls {
        match &call.action {
            Action::Acquire { lock, .. }
            | Action::Release { lock, .. }
            | Action::Describe { lock }
            | Action::Proclaim { lock, .. }
            | Action::SetPermits { lock, .. }
            | Action::ForceRelease { lock, .. }
            | Action::FencedPut { lock, .. } => locks.entry(lock).or_default().push(call),
            Action::CloseSession { session } | Action::ForceClose { session }
                if !matches!(call.ended, Ended::Refused(_)) =>
            {
                closing.push((*session, call))
            }
            _ => {}
        }
    }
    for (lock, calls) in locks {
        check_lock(facts, (lock, &calls), &closing, &ends, findings);
    }
}

fn check_lock(
    facts: &Facts<'_>,
    (lock, calls): (&str, &[&Call]),
    closing: &[(u64, &Call)],
    ends: &BTreeMap<u64, Time>,
    findings: &mut Findings,
) {
    let mut claims = claims(calls);
    let mut ops: Vec<(Timed<Op>, &Call)> = Vec::new();
    let must = |call: &'_ Call, op| Timed { start: call.start, end: call.end, op };
    for call in calls {
        ops.extend(op_of(call, &mut claims).map(|op| (must(call, op), *call)));
    }
    for (session, call) in closing {
        let theirs = claims.iter_mut().filter(|(_, claim)| claim.session == Some(*session));
        if call.ended == Ended::Unknown {
            theirs.for_each(|(_, claim)| claim.may_go(call.start));
            continue;
        }
        let tokens: BTreeSet<u64> = theirs.map(|(token, _)| *token).collect();
        if !tokens.is_empty() {
            ops.push((must(call, Op::Leave(tokens)), call));
        }
    }
    let permits = perhaps_set(calls);
    let mut goes = BTreeMap::new();
    for (token, claim) in &mut claims {
        // If the claim's lease is unknown, the claim may end at any time.
        claim.may_go(claim.session.and_then(|session| ends.get(&session)).copied().unwrap_or(0));
        // A `LeaderLatch` resigns without a recorded call, so only the log shows when its claim
        // ends.
        if let Some(ended) = facts.claims.get(token).and_then(|claim| claim.ended) {
            claim.may_go(facts.gone_at(ended));
        }
        goes.extend(claim.goes.map(|goes| (*token, goes)));
        let first = calls.iter().find(|call| mentions_token(call, *token)).copied();
        let timed = Timed { start: claim.start, end: claim.end, op: Op::Grant(*token, claim.mode) };
        ops.extend(first.map(|call| (timed, call)));
    }
    ops.sort_by_key(|(timed, _)| timed.start);
    let (timed, calls): (Vec<_>, Vec<_>) = ops.into_iter().unzip();
    let model = Lock { goes, permits };
    if is_legal_as_logged(facts, &model, &timed) {
        return findings.judged_many("linearizable_locks", timed.len());
    }
    match search(&model, &timed, State::default(), STEPS_MAX) {
        Order::Legal => findings.judged_many("linearizable_locks", timed.len()),
        Order::TooLong => findings.unknown(format!("{lock}: the search found no order within {STEPS_MAX} steps")),
        Order::None { stuck, state } => {
            findings.judged("linearizable_locks");
            let (op, call, owners) = (&timed[stuck].op, calls[stuck], state.owners.keys().collect::<Vec<_>>());
            let what = format!(
                "{lock}: no order of the calls explains {}; owners could be {owners:?}: {}",
                op.say(),
                say(call)
            );
            findings.broken(call.end, what);
        }
    }
}

/// Returns true if there is a legal order in which claims are granted and ended at the times that
/// the log shows. Pinning those times only removes choices that `model` and `ops` allow, so the
/// full search would accept such an order too.
fn is_legal_as_logged(facts: &Facts<'_>, model: &Lock, ops: &[Timed<Op>]) -> bool {
    let mut narrowed = Vec::new();
    for timed in ops {
        let Op::Grant(token, _) = timed.op else {
            narrowed.push(timed.clone());
            continue;
        };
        let claim = facts.claims.get(&token);
        let granted = claim.and_then(|claim| facts.applied_at(claim.granted?));
        let Some(granted) = granted.map(|at| at.max(timed.start).min(timed.end)) else { return false };
        narrowed.push(Timed { start: granted, end: granted, op: timed.op.clone() });
        let gone = claim.and_then(|claim| claim.ended).map(|ended| facts.gone_at(ended));
        if let Some(gone) = gone.filter(|gone| model.goes.get(&token).is_some_and(|from| from <= gone)) {
            narrowed.push(Timed { start: gone, end: gone, op: Op::Leave(BTreeSet::from([token])) });
        }
    }
    narrowed.sort_by_key(|timed| timed.start);
    let model = Lock { goes: BTreeMap::new(), permits: model.permits.clone() };
    search(&model, &narrowed, State::default(), STEPS_MAX) == Order::Legal
}

impl Claim {
    fn may_go(&mut self, from: Time) {
        self.goes = Some(self.goes.map_or(from, |goes| goes.min(from)));
    }
}

/// Returns all claims that calls saw as owners, each with the time interval in which it must have
/// been granted.
fn claims(calls: &[&Call]) -> BTreeMap<u64, Claim> {
    let mut claims: BTreeMap<u64, Claim> = BTreeMap::new();
    for call in calls {
        match (&call.action, &call.ended) {
            (Action::Acquire { mode, session, .. }, Ended::Ok(Answer::Token { token })) => {
                let new = Claim { mode: None, session: None, start: call.start, end: call.end, goes: None };
                let claim = claims.entry(*token).or_insert(new);
                (claim.mode, claim.session) = (Some(*mode), Some(*session));
                claim.start = claim.start.min(call.start);
                claim.end = claim.end.min(call.end);
            }
            (Action::Describe { .. }, Ended::Ok(Answer::Queue { owners, .. })) => {
                for token in owners {
                    // The call that made this claim may be unanswered, so the claim may have begun
                    // at any time.
                    let new = Claim { mode: None, session: None, start: 0, end: call.end, goes: None };
                    let claim = claims.entry(*token).or_insert(new);
                    claim.end = claim.end.min(call.end);
                }
            }
            _ => {}
        }
    }
    // An earlier, unanswered call of the same session may have made the claim. So the claim may be
    // as old as that call.
    for call in calls.iter().filter(|call| call.ended == Ended::Unknown) {
        if let Action::Acquire { session, .. } = &call.action {
            let same = claims.values_mut().filter(|claim| claim.session == Some(*session));
            same.for_each(|claim| claim.start = claim.start.min(call.start));
        }
    }
    for call in calls {
        if let (Action::Acquire { .. }, Ended::Ok(Answer::Token { token })) = (&call.action, &call.ended)
            && let Some(claim) = claims.get_mut(token)
            && claim.start == 0
        {
            claim.start = call.start;
        }
    }
    claims
}

/// Returns the permits that unanswered calls may have set.
fn perhaps_set(calls: &[&Call]) -> Vec<(Time, Option<u32>)> {
    let perhaps = calls.iter().filter(|call| call.ended == Ended::Unknown).filter_map(|call| match &call.action {
        Action::SetPermits { permits, .. } => Some((call.start, in_force(*permits))),
        _ => None,
    });
    perhaps.collect()
}

fn in_force(permits: u32) -> Option<u32> {
    (permits > 0).then_some(permits)
}

fn op_of(call: &Call, claims: &mut BTreeMap<u64, Claim>) -> Option<Op> {
    match (&call.action, &call.ended) {
        (Action::Acquire { .. }, Ended::Ok(Answer::Token { token })) => Some(Op::Owner(*token)),
        (Action::Release { token, .. } | Action::ForceRelease { token, .. }, Ended::Ok(_)) => {
            Some(Op::Leave(BTreeSet::from([*token])))
        }
        (Action::Release { token, .. } | Action::ForceRelease { token, .. }, Ended::Unknown) => {
            claims.get_mut(token)?.may_go(call.start);
            None
        }
        (Action::Describe { .. }, Ended::Ok(Answer::Queue { owners, .. })) => {
            let mut owners = owners.clone();
            owners.sort_unstable();
            Some(Op::Owners(owners))
        }
        (Action::SetPermits { permits, .. }, Ended::Ok(_)) => Some(Op::Permits(in_force(*permits))),
        (Action::Proclaim { token, .. }, Ended::Ok(_)) => claims.contains_key(token).then_some(Op::Owner(*token)),
        (Action::FencedPut { token, .. }, Ended::Ok(answer)) => {
            claims.get(token)?;
            Some(if matches!(answer, Answer::Unchanged { .. }) { Op::NotOwner(*token) } else { Op::Owner(*token) })
        }
        _ => None,
    }
}

fn mentions_token(call: &Call, wanted: u64) -> bool {
    match &call.ended {
        Ended::Ok(Answer::Token { token }) => *token == wanted,
        Ended::Ok(Answer::Queue { owners, .. }) => owners.contains(&wanted),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::super::hand::*;
    use super::check;
    use crate::history::*;

    /// Scales the calls' times to seconds, and adds sessions 1 to 4, opened at 0 with a TTL of 10
    /// s.
    fn locks(list: Vec<Call>) -> History {
        let scale = |call: Call| Call { start: call.start * SECOND, end: call.end * SECOND, ..call };
        let mut history = calls(list.into_iter().map(scale).collect());
        history.renewals =
            (1..=4).map(|session| Renewed { session, ttl_ms: 10_000, sent: 0, acknowledged: 1 }).collect();
        history
    }

    #[test]
    fn a_lock_that_is_handed_over_is_accepted() {
        let history = locks(vec![
            call(1, 1, 2, acquire("l", X, 1), token(5)),
            call(2, 1, 5, acquire("l", X, 2), token(6)),
            call(3, 2, 3, describe("l"), owners(&[5], 0)),
            call(1, 3, 4, release("l", 1, 5), done()),
            call(3, 5, 6, describe("l"), owners(&[6], 0)),
            call(2, 6, 7, fenced("l", 6, "k", "v"), wrote(0)),
            call(1, 6, 7, fenced("l", 5, "k", "w"), unchanged(0)),
        ]);
        accepts(check, &history);
    }

    #[test]
    fn shared_owners_are_accepted_up_to_the_permits() {
        let taken = |modes: &[Mode]| {
            let both = (1..).zip(modes).map(|(n, mode)| call(n as u32, n, n + 1, acquire("l", *mode, n), token(n)));
            locks(both.collect())
        };
        accepts(check, &taken(&[Mode::Shared, Mode::Shared, Mode::Shared]));
        accepts(check, &taken(&[Mode::Permits(2), Mode::Permits(2)]));
        rejects(check, &taken(&[Mode::Permits(2), Mode::Permits(2), Mode::Permits(2)]), "no order");
        rejects(check, &taken(&[Mode::Shared, X]), "no order");
        rejects(check, &taken(&[X, Mode::Shared]), "no order");
        rejects(check, &taken(&[X, X]), "no order");
    }

    #[test]
    fn set_permits_override_those_that_claims_state() {
        let with = |permits, ended| {
            let set = Action::SetPermits { lock: "l".into(), permits };
            let taken =
                (2..).take(3).map(|n| call(n as u32, n, n + 1, acquire("l", Mode::Permits(2), n - 1), token(n)));
            locks(std::iter::once(call(1, 0, 1, set, ended)).chain(taken).collect())
        };
        accepts(check, &with(3, done()));
        accepts(check, &with(3, Ended::Unknown));
        rejects(check, &with(2, done()), "no order");
        rejects(check, &with(3, refused()), "no order");
    }

    #[test]
    fn an_owner_may_vanish_only_once_its_lease_may_have_ended() {
        let next =
            |at| locks(vec![call(1, 1, 2, acquire("l", X, 1), token(5)), call(2, 3, at, acquire("l", X, 2), token(6))]);
        rejects(check, &next(9), "no order");
        accepts(check, &next(11));
        let mut renewed = next(11);
        renewed.renewals.push(Renewed { session: 1, ttl_ms: 10_000, sent: 3 * SECOND, acknowledged: 4 * SECOND });
        rejects(check, &renewed, "no order");
    }

    #[test]
    fn a_call_with_an_unknown_outcome_may_take_effect() {
        let first = || call(1, 1, 2, acquire("l", X, 1), token(5));
        let next = || call(2, 5, 6, acquire("l", X, 2), token(6));
        accepts(check, &locks(vec![first(), call(1, 3, 4, release("l", 1, 5), Ended::Unknown), next()]));
        let history = locks(vec![first(), call(1, 3, 4, Action::CloseSession { session: 1 }, Ended::Unknown), next()]);
        accepts(check, &history);
        accepts(check, &locks(vec![first(), call(1, 3, 4, Action::CloseSession { session: 1 }, done()), next()]));
        rejects(check, &locks(vec![first(), call(1, 3, 4, release("l", 1, 5), refused()), next()]), "no order");
        // Another client sees the claim, although the client that made the claim got no answer.
        let history = locks(vec![
            call(1, 1, 2, acquire("l", X, 1), Ended::Unknown),
            call(2, 3, 4, describe("l"), owners(&[5], 0)),
            call(2, 5, 6, describe("l"), owners(&[], 0)),
        ]);
        accepts(check, &history);
    }

    #[test]
    fn owners_that_reappear_or_outlast_their_release_are_rejected() {
        let first = || vec![call(1, 1, 2, acquire("l", X, 1), token(5)), call(1, 3, 4, release("l", 1, 5), done())];
        for (action, ended) in [
            (describe("l"), owners(&[5], 0)),
            (fenced("l", 5, "k", "v"), wrote(0)),
            (Action::Proclaim { lock: "l".into(), token: 5, value: "v".into() }, done()),
        ] {
            let mut list = first();
            list.push(call(2, 5, 6, action, ended));
            rejects(check, &locks(list), "no order");
        }
        let held =
            |action, ended| locks(vec![call(1, 1, 2, acquire("l", X, 1), token(5)), call(2, 3, 4, action, ended)]);
        rejects(check, &held(describe("l"), owners(&[], 0)), "no order");
        rejects(check, &held(fenced("l", 5, "k", "v"), unchanged(0)), "no order");
        rejects(check, &held(describe("l"), owners(&[5, 6], 0)), "no order");
    }

    #[test]
    fn many_readers_that_may_leave_at_any_time_are_decided_by_the_log() {
        // No recorded call made these claims, so they may end at any time. The lock is read twice,
        // and each read shows a different set of forty owners.
        let tokens = |round: u64| (1..=40).map(move |n| round * 100 + n);
        let shown = |round| owners(&tokens(round).collect::<Vec<_>>(), 0);
        let mut history =
            calls(vec![call(1, 150, 151, describe("l"), shown(1)), call(1, 250, 251, describe("l"), shown(2))]);
        let claims = |round| tokens(round).map(|token| ("l", token, token)).collect::<Vec<_>>();
        log(
            &mut history,
            vec![(100, moves(&claims(1), &[])), (190, moves(&[], &claims(1))), (200, moves(&claims(2), &[]))],
        );
        accepts(check, &history);
    }

    #[test]
    fn the_log_does_not_excuse_two_owners() {
        let mut history =
            locks(vec![call(1, 1, 2, acquire("l", X, 1), token(5)), call(2, 3, 4, acquire("l", X, 2), token(6))]);
        log(&mut history, vec![(SECOND, claims("l", 1, 5, X, true)), (3 * SECOND, claims("l", 2, 6, X, true))]);
        rejects(check, &history, "no order");
    }

    #[test]
    fn a_history_with_many_long_waits_is_decided() {
        let mut list = Vec::new();
        for n in 1..1500u64 {
            let client = (n % 32) as u32;
            list.push(call(client, n.saturating_sub(31) * 10, n * 10 + 2, acquire("l", X, 1), token(n)));
            list.push(call(client, n * 10 + 3, n * 10 + 8, release("l", 1, n), done()));
        }
        let mut history = calls(list);
        history.renewals = vec![Renewed { session: 1, ttl_ms: 10_000, sent: 0, acknowledged: 1 }];
        accepts(check, &history);
    }
}
