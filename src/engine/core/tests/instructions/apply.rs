//! Workloads for counting the CPU instructions that `apply` executes. Unlike timings, the counts
//! are the same on every machine; see `scripts/instructions`.
//!
//! The first argument is the workload: `put`, `get`, `lock` or `txn`. The second is the number of
//! "neighbours", which are keys that already exist, or waiters for the same lock.

use std::hint::black_box;

use ringfence_core::query::{Range, Select};
use ringfence_core::{
    Claim, Command, Compare, Entry, Op, OpenSession, Put, Relation, Request, SessionId, Span, State, Target, Txn, Which,
};

/// The number of measured entries.
const ENTRIES: u64 = 1000;
/// The number of operations in each transaction.
const TXN_OPS: u64 = 128;

fn entry(commands: Vec<Command>) -> Entry {
    Entry { clock_ms: 1, wall_ms: 1, requests: commands.into_iter().map(Request::from).collect() }
}

fn key(number: u64) -> String {
    format!("some/keys/{number:08}")
}

fn put(number: u64) -> Op {
    Op::Put(Put::new(key(number), vec![b'v'; 256]))
}

fn get(number: u64) -> Range {
    Range::new(Select::Span(Span::Key(key(number).into())))
}

fn exists(number: u64) -> Compare {
    Compare::new(key(number).into(), Relation::Greater, Target::Version(0))
}

/// Returns a realistic session id: most random ids have all sixteen hex digits.
fn session_id(number: u64) -> SessionId {
    SessionId(1 << 62 | number)
}

fn open(session: u64) -> Command {
    Command::OpenSession(OpenSession::new(session_id(session), 60_000, "client"))
}

fn txn(then: Vec<Op>) -> Command {
    Command::Txn(Txn { then, ..Txn::default() })
}

fn claim(session: u64) -> Command {
    Command::Claim(Claim::new("lock", session_id(session)))
}

/// Applies the entries. Only instructions inside this function are counted.
#[inline(never)]
fn counted_entries(state: &mut State, entries: &[Entry]) {
    for entry in entries {
        black_box(state.apply(entry));
    }
}

/// Runs the reads. As with [`counted_entries`], only instructions inside this function are counted.
#[inline(never)]
fn counted_reads(state: &State, reads: &[Range]) {
    for read in reads {
        let _ = black_box(state.read(read));
    }
}

fn main() {
    let mut arguments = std::env::args().skip(1);
    let (Some(work), Some(Ok(neighbours))) = (arguments.next(), arguments.next().map(|number| number.parse::<u64>()))
    else {
        panic!("give a workload (put, get, lock or txn) and the number of other keys");
    };
    let mut state = State::default();
    let spread = |turn: u64| turn * 7919 % neighbours;
    if work == "lock" {
        let sessions: Vec<u64> = (1..=neighbours + 1).collect();
        for some in sessions.chunks(100) {
            state.apply(&entry(some.iter().map(|id| open(*id)).collect()));
            state.apply(&entry(some.iter().map(|id| claim(*id)).collect()));
        }
    } else {
        let keys: Vec<u64> = (0..neighbours).collect();
        for some in keys.chunks(100) {
            state.apply(&entry(some.iter().map(|number| txn(vec![put(*number)])).collect()));
        }
    }
    let entries =
        |command: &dyn Fn(u64) -> Vec<Command>| (0..ENTRIES).map(|turn| entry(command(turn))).collect::<Vec<_>>();
    match work.as_str() {
        "put" => counted_entries(&mut state, &entries(&|turn| vec![txn(vec![put(spread(turn))])])),
        "get" => counted_reads(&state, &(0..ENTRIES).map(|turn| get(spread(turn))).collect::<Vec<_>>()),
        // The owner releases the lock to the next waiter, and then joins the queue again.
        "lock" => {
            let turns = |turn| {
                let session = turn % (neighbours + 1) + 1;
                let which = Which::Suffix("".into());
                vec![Command::Release { name: "lock".into(), session: session_id(session), which }, claim(session)]
            };
            counted_entries(&mut state, &entries(&turns));
        }
        "txn" => {
            let turns = |turn| {
                let numbers = (0..TXN_OPS).map(|op| spread(turn * TXN_OPS + op));
                let compare = numbers.clone().map(exists).collect();
                let mut then: Vec<Op> = numbers.clone().take(TXN_OPS as usize / 2).map(put).collect();
                then.extend(numbers.skip(TXN_OPS as usize / 2).map(|number| Op::Range(get(number))));
                vec![Command::Txn(Txn { compare, then, ..Txn::default() })]
            };
            counted_entries(&mut state, &entries(&turns));
        }
        _ => panic!("{work} is not a workload; use put, get, lock or txn"),
    }
}
