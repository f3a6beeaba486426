//! Searches all states of the specifications, [`spec`], [`fate`], [`repair`] and [`restore`].
//! `tests/model/run --help` has the commands.

mod fate;
mod guards;
mod log;
mod repair;
mod restore;
mod spec;

use std::{fmt::Debug, hash::Hash, process::ExitCode};

use stateright::{Checker as _, Model};

use guards::{FATE_GUARDS, FateGuard, GUARDS, Guard, REPAIR_GUARDS, RESTORE_GUARDS, RepairGuard, RestoreGuard};
use log::Log;
use spec::{Bounds, LATE_MAX, Message, Spec, Step};

/// The model must pass in each of these.
const PROOFS: [Bounds; 3] = [
    Bounds { terms: 3, entries: 2, late: 1, lost_disks: 1 },
    Bounds { terms: 3, entries: 3, late: 0, lost_disks: 1 },
    Bounds { terms: 2, entries: 2, late: 1, lost_disks: 2 },
];

/// The model is safe without this guard. docs/raft.md says why, and why the code needs it.
const REDUNDANT: Guard = Guard::SnapshotCoversBarrier;

/// Returns small bounds in which the model fails without this guard. They lie within one of
/// [`PROOFS`], so the missing guard is the only cause.
fn bounds_for(guard: Guard) -> Bounds {
    match guard {
        Guard::EntryOfLeadersTerm | Guard::NoticeOfCurrentTerm => Bounds { lost_disks: 0, ..PROOFS[0] },
        Guard::SnapshotNamesRun => PROOFS[2],
        _ => Bounds { terms: 2, ..PROOFS[0] },
    }
}

/// Searches breadth first on one thread, so a counterexample is a shortest one, and always the
/// same. Prints the result, and returns whether all states are safe.
fn is_safe(bounds: Bounds, without: Option<Guard>, prints_steps: bool) -> bool {
    let title = without.map_or_else(|| format!("{bounds:?}"), |guard| format!("Without {guard:?}"));
    let checker = Spec { bounds, without }.checker().spawn_bfs().join();
    let Some(path) = checker.discoveries().into_values().next() else {
        println!("{title}: all {} states are safe", checker.unique_state_count());
        return true;
    };
    let violation = path.last_state().violation().expect("a counterexample ends in a violation");
    let steps = path.into_actions();
    println!("{title}: {violation}, after {} steps", steps.len());
    if prints_steps {
        println!("  member 0 leads in term 1, with the vote of member 1");
        steps.into_iter().for_each(|(id, step)| println!("  member {id}: {}", describe(step)));
    }
    false
}

/// Like [`is_safe`], for one of the smaller specifications.
fn is_sound<S>(title: &str, spec: S, violation: fn(&S::State) -> Option<&'static str>, prints_steps: bool) -> bool
where
    S: Model<State: Clone + Debug + Hash + PartialEq + Send + Sync, Action: Clone + Debug + PartialEq>
        + Send
        + Sync
        + 'static,
{
    let checker = spec.checker().spawn_bfs().join();
    let Some(path) = checker.discoveries().into_values().next() else {
        println!("{title}: all {} states are safe", checker.unique_state_count());
        return true;
    };
    let violation = violation(path.last_state()).expect("a counterexample ends in a violation");
    let steps = path.into_actions();
    println!("{title}: {violation}, after {} steps", steps.len());
    steps.iter().filter(|_| prints_steps).for_each(|step| println!("  {step:?}"));
    false
}

fn fate_is_safe(title: &str, without: Option<FateGuard>, prints_steps: bool) -> bool {
    is_sound(title, fate::Spec { without }, fate::World::violation, prints_steps)
}

fn repair_is_safe(title: &str, without: Option<RepairGuard>, prints_steps: bool) -> bool {
    is_sound(title, repair::Spec { without }, repair::World::violation, prints_steps)
}

fn restore_is_safe(title: &str, without: Option<RestoreGuard>, prints_steps: bool) -> bool {
    is_sound(title, restore::Spec { without }, restore::World::violation, prints_steps)
}

/// Checks that a smaller specification fails without this guard.
fn needs<G: Copy + Debug>(
    is_safe: fn(&str, Option<G>, bool) -> bool,
    guard: G,
    prints_steps: bool,
) -> Result<(), String> {
    match is_safe(&format!("Without {guard:?}"), Some(guard), prints_steps) {
        true => Err(format!("The model must fail without {guard:?}.")),
        false => Ok(()),
    }
}

fn describe(step: Step) -> String {
    match step {
        Step::Receive(Message { from, term, body }) => format!("Receive {body:?} of term {term}, from member {from}"),
        Step::SendLate(_, Message { term, body, .. }) => format!("Send {body:?} of term {term}, which is delayed"),
        _ => format!("{step:?}"),
    }
}

fn parse_bounds(words: &[String]) -> Option<Bounds> {
    let numbers: Vec<u8> = words.iter().map(|word| word.parse().ok()).collect::<Option<_>>()?;
    let [terms @ 1..=7, entries @ ..=Log::ENTRIES_MAX, late, lost_disks] = numbers[..] else { return None };
    Some(Bounds { terms, entries, late: late.into(), lost_disks }).filter(|bounds| bounds.late <= LATE_MAX)
}

fn run(words: &[String]) -> Result<(), String> {
    let prove = |bounds| is_safe(bounds, None, true).then_some(()).ok_or("The design is unsafe.".to_owned());
    let refute = |guard, prints_steps| match is_safe(bounds_for(guard), Some(guard), prints_steps) {
        true if guard != REDUNDANT => Err(format!("The model must fail without {guard:?}.")),
        false if guard == REDUNDANT => Err(format!("The model needs {guard:?}, against docs/raft.md.")),
        _ => Ok(()),
    };
    match words {
        [] => {
            fate_is_safe("A write's fate", None, true).then_some(()).ok_or("The design is unsafe.")?;
            FATE_GUARDS.iter().try_for_each(|guard| needs(fate_is_safe, *guard, false))?;
            repair_is_safe("A repair", None, true).then_some(()).ok_or("The design is unsafe.")?;
            REPAIR_GUARDS.iter().try_for_each(|guard| needs(repair_is_safe, *guard, false))?;
            restore_is_safe("A restore", None, true).then_some(()).ok_or("The design is unsafe.")?;
            RESTORE_GUARDS.iter().try_for_each(|guard| needs(restore_is_safe, *guard, false))?;
            PROOFS.into_iter().try_for_each(prove)?;
            GUARDS.iter().try_for_each(|guard| refute(*guard, false))
        }
        [name] => {
            let is_named = |guard: &dyn Debug| format!("{guard:?}").eq_ignore_ascii_case(name);
            if let Some(guard) = FATE_GUARDS.iter().find(|guard| is_named(guard)) {
                return needs(fate_is_safe, *guard, true);
            }
            if let Some(guard) = REPAIR_GUARDS.iter().find(|guard| is_named(guard)) {
                return needs(repair_is_safe, *guard, true);
            }
            if let Some(guard) = RESTORE_GUARDS.iter().find(|guard| is_named(guard)) {
                return needs(restore_is_safe, *guard, true);
            }
            let unknown = format!(
                "There is no guard {name}. The guards are {GUARDS:?}, {FATE_GUARDS:?}, {REPAIR_GUARDS:?} and {RESTORE_GUARDS:?}."
            );
            refute(*GUARDS.iter().find(|guard| is_named(guard)).ok_or(unknown)?, true)
        }
        _ => prove(parse_bounds(words).ok_or(format!(
            "Bounds are four numbers: 1 to 7 terms, up to {} entries, up to {LATE_MAX} late messages, and lost disks.",
            Log::ENTRIES_MAX
        ))?),
    }
}

fn main() -> ExitCode {
    let Err(why) = run(&std::env::args().skip(1).collect::<Vec<_>>()) else { return ExitCode::SUCCESS };
    eprintln!("{why}");
    ExitCode::FAILURE
}
