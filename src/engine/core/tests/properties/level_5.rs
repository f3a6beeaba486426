//! Generates logs of feature level 5, in which several calls ask for the same claims. Never change
//! these strategies: `released-5.hashes` depends on them.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use ringfence_core::calls::{ATTEMPT_DRAWN, Call};
use ringfence_core::{
    CallClaims, Claim, Command, Compare, Entry, Mode, Op, OpenSession, Put, Relation, Request, SessionId, Target, Txn,
    Which,
};

fn session() -> impl Strategy<Value = SessionId> {
    (1..=3_u64).prop_map(SessionId)
}

/// Generates an unknown call, an opening call, two numbered attempts and a drawn one. With so few
/// calls, a withdrawal often finds its claim.
fn call() -> impl Strategy<Value = Call> {
    let calls: Vec<(u64, u64)> = vec![(0, 1), (1, 0), (2, 1), (3, 2), (4, ATTEMPT_DRAWN)];
    select(calls).prop_map(|(id, attempt)| Call { id, attempt })
}

/// Generates the names of a single lock, or of a set.
fn names() -> impl Strategy<Value = Vec<Bytes>> {
    let both = vec![Bytes::from_static(b"a"), Bytes::from_static(b"b")];
    select(vec![both[..1].to_vec(), both[1..].to_vec(), both])
}

fn claims() -> impl Strategy<Value = CallClaims> {
    let parts = (names(), session(), call());
    parts.prop_map(|(names, session, call)| CallClaims { names, session, suffix: Bytes::new(), call })
}

fn open(id: SessionId) -> Command {
    Command::OpenSession(OpenSession::new(id, 60_000, "app"))
}

fn claim(claims: &CallClaims, mode: Mode) -> Vec<Command> {
    let Call { id, attempt } = claims.call;
    let one = |name: &Bytes| Claim { mode, attempt, call: id, ..Claim::new(name.clone(), claims.session) };
    claims.names.iter().map(one).map(Command::Claim).collect()
}

fn release(claims: &CallClaims, by_attempt: bool) -> Vec<Command> {
    let suffix = claims.suffix.clone();
    let which =
        if by_attempt { Which::Attempt { suffix, attempt: claims.call.attempt } } else { Which::Suffix(suffix) };
    vec![Command::Release { name: claims.names[0].clone(), session: claims.session, which }]
}

/// Closes a session with a remark for the lock history, and opens the session again.
fn give_up(id: SessionId) -> Vec<Command> {
    let remark = Command::AttachSession { id, password: Bytes::from_static(b"gave up: unrenewed"), connection: 0 };
    vec![Command::CloseSession { id }, remark, open(id)]
}

/// Builds a log that raises the level and opens three sessions, and then has one entry for each
/// item in `steps`.
fn log(steps: Vec<Vec<Command>>) -> Vec<Entry> {
    let mut founding = vec![Command::SetInstance { instance: 7 }, Command::RaiseLevel { level: 5 }];
    founding.extend((1..=3).map(SessionId).map(open));
    let entry = |(at, commands): (u64, Vec<Command>)| {
        let requests = commands.into_iter().map(Request::from).collect();
        Entry { clock_ms: 100 * at, wall_ms: 100 * at + 1, requests }
    };
    (0_u64..).zip([founding].into_iter().chain(steps)).map(entry).collect()
}

pub fn entries() -> impl Strategy<Value = Vec<Entry>> {
    let mode = prop_oneof![6 => Just(Mode::Exclusive), 1 => Just(Mode::Shared)];
    let step = prop_oneof![
        8 => (claims(), mode).prop_map(|(claims, mode)| claim(&claims, mode)),
        6 => claims().prop_map(|claims| vec![Command::Withdraw(claims)]),
        3 => claims().prop_map(|claims| vec![Command::Requeue(claims)]),
        3 => (claims(), any::<bool>()).prop_map(|(claims, by_attempt)| release(&claims, by_attempt)),
        1 => session().prop_map(give_up),
    ];
    vec(step, 10..60).prop_map(log)
}

/// Builds a transaction that repeats one comparison, and puts values of 1 MiB.
fn wide(target: Target, compares: usize, puts: usize) -> Vec<Command> {
    let compare = vec![Compare::new(Bytes::from_static(b"absent"), Relation::Equal, target); compares];
    let then = (0..puts).map(|at| Op::Put(Put::new(Bytes::from(at.to_string()), vec![b'v'; 1 << 20]))).collect();
    vec![Command::Txn(Txn { compare, then, otherwise: Vec::new() })]
}

/// Builds a log that reaches and then exceeds three limits of level 5: the calls of a claim, and
/// the parts and the bytes of a wide transaction.
pub fn at_the_limits() -> Vec<Entry> {
    let of_call = |id: u64| CallClaims {
        names: vec![Bytes::from_static(b"a")],
        session: SessionId(1),
        suffix: Bytes::new(),
        call: Call { id, attempt: ATTEMPT_DRAWN + id },
    };
    let mut steps = Vec::new();
    for calls in [8_u64, 9] {
        steps.extend((1..=calls).map(|id| claim(&of_call(id), Mode::Exclusive)));
        steps.extend((1..=calls).map(|id| vec![Command::Withdraw(of_call(id))]));
    }
    steps.push(wide(Target::Version(0), 129, 1));
    for (compares, puts) in [(32_767, 1), (32_768, 1), (129, 3), (129, 4)] {
        steps.push(wide(Target::End(0), compares, puts));
    }
    log(steps)
}
