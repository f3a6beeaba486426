//! Formats a failure: the violation, the servers' condition, the nearby events, and the command
//! that reproduces the failure. The cause should be visible without scrolling.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    events::{Event, Lane, events, machine, servers},
    seconds,
    text::listed,
    words::shortened,
};
use crate::{
    checkers::{Broken, Verdict, promise},
    history::{Complaint, Condition, History, Machine, Server, Time},
};

/// The number of events shown before the violation.
const EVENTS_BEFORE: usize = 16;
/// The number of events shown after the violation. A late answer often explains the failure.
const EVENTS_AFTER: usize = 4;
/// Maximum length of an event's text, in characters.
const WIDTH: usize = 111;
/// A number with at least this many digits is assumed to be a session id. Session ids are random,
/// whereas revisions and tokens count from 1.
const SESSION_DIGITS_MIN: usize = 12;
/// The checkers that report unavailability.
const AVAILABILITY: [&str; 3] = ["progress", "no end", "no end in real time"];
/// Maximum number of warnings shown.
const COMPLAINTS_MAX: usize = 6;
const COMPLAINTS_WITHIN: Time = 5 * super::SECOND;
/// Maximum number of further violations shown.
const OTHERS_MAX: usize = 5;

/// Formats a failed seed for a terminal. `options` are the arguments that the run depended on, such
/// as `--profile disk`. Returns an empty text if the seed passed.
#[must_use]
pub fn failure_text(history: &History, seed: u64, verdict: &Verdict, options: &str) -> String {
    let mut text = failure_details(history, seed, verdict);
    if text.is_empty() {
        return text;
    }
    let options = if options.is_empty() { String::new() } else { format!(" {options}") };
    text.push_str(&format!("\nRun it again:              scripts/simulate --seed {seed}{options}\n"));
    text.push_str(&format!("With its trace:            scripts/simulate --seed {seed}{options} --trace ringfence\n"));
    text.push_str(&format!("Find the fewest faults:    scripts/simulate --shrink {seed}{options}\n"));
    text
}

/// Like [`failure_text`], but without the commands that reproduce the failure.
#[must_use]
pub fn failure_details(history: &History, seed: u64, verdict: &Verdict) -> String {
    let mut broken: Vec<&Broken> = verdict.broken.iter().collect();
    broken.sort_by_key(|broken| broken.rank());
    let Some((first, others)) = broken.split_first() else { return String::new() };
    let promise = promise(first.checker).map(|promise| format!(" ({promise})")).unwrap_or_default();
    let mut text = format!("SEED {seed} FAILED at {:.6} s: {}{promise}\n", seconds(first.at), first.checker);
    for line in first.what.lines() {
        text.push_str(&format!("  {line}\n"));
    }
    text.push_str("\nThe servers at that moment\n");
    for server in servers(history) {
        text.push_str(&format!("  {server}: {}\n", server_status(history, server, first.at)));
    }
    if AVAILABILITY.contains(&first.checker) {
        text.push_str(&complaints(history, first.at));
    }
    text.push_str(&around(history, first));
    text.push_str(&further(others));
    for (checker, why) in &verdict.unknown {
        text.push_str(&format!("Not decided: {checker}: {why}\n"));
    }
    text
}

/// Describes a server's condition at the time `at`. If the server has exited, includes the reason.
fn server_status(history: &History, server: Server, at: Time) -> String {
    let me = Machine::Server(server);
    let mut condition = "not started yet".to_owned();
    let mut cut = BTreeSet::new();
    for changed in history.conditions.iter().take_while(|changed| changed.at <= at) {
        let since = seconds(changed.at);
        match changed.now {
            Condition::Up(one) if one == me => condition = format!("up since {since:.3} s"),
            Condition::Down(one) if one == me => condition = format!("down since {since:.3} s"),
            Condition::Paused(one) if one == me => condition = format!("stands still since {since:.3} s"),
            Condition::Cut(from, to) if from == me => drop(cut.insert(("to", to))),
            Condition::Cut(from, to) if to == me => drop(cut.insert(("from", from))),
            Condition::Mended(from, to) if from == me => drop(cut.remove(&("to", to))),
            Condition::Mended(from, to) if to == me => drop(cut.remove(&("from", from))),
            _ => {}
        }
    }
    let last_down = history.failures.iter().rfind(|failure| failure.server == server && failure.at <= at);
    if let Some(failure) = last_down.filter(|_| condition.starts_with("down")) {
        condition.push_str(&format!(", ended by itself: {}", failure.why));
    }
    let led = history.leaders.iter().filter(|led| led.from <= at).max_by_key(|led| led.term);
    if let Some(led) = led.filter(|led| led.server == server && condition.starts_with("up")) {
        condition.push_str(&format!(", leads in term {}", led.term >> 8));
    }
    for way in ["to", "from"] {
        let others = cut.iter().filter(|(cut, _)| *cut == way).map(|(_, other)| *other);
        let (servers, clients): (Vec<_>, Vec<_>) = others.partition(|other| matches!(other, Machine::Server(_)));
        let (mut names, clients) = (Vec::from_iter(servers.into_iter().map(machine)), clients.len());
        names.extend((clients > 0).then(|| format!("{clients} clients")));
        if !names.is_empty() {
            condition.push_str(&format!(", cut {way} {}", names.join(" ")));
        }
    }
    shortened(&condition, WIDTH)
}

/// Lists the warnings that servers logged around the time `at`, newest first. They often explain a
/// client's failure.
fn complaints(history: &History, at: Time) -> String {
    let is_near = |one: &&Complaint| one.first <= at + COMPLAINTS_WITHIN && one.last + COMPLAINTS_WITHIN >= at;
    let mut then: Vec<_> = history.complaints.iter().filter(is_near).collect();
    then.sort_by_key(|one| std::cmp::Reverse(one.first));
    let lines = then.into_iter().take(COMPLAINTS_MAX).map(|Complaint { server, times, first, what, .. }| {
        format!("{server}: {times} times since {:.3} s: {}", seconds(*first), shortened(what, WIDTH))
    });
    listed("Their warnings", lines)
}

/// Lists the nearby events that relate to the violation.
fn around(history: &History, first: &Broken) -> String {
    let subjects = subjects(&first.what);
    let events: Vec<Event> = events(history).into_iter().filter(|event| concerns(event, &subjects)).collect();
    let after = events.partition_point(|event| event.at <= first.at);
    let shown = &events[after.saturating_sub(EVENTS_BEFORE)..(after + EVENTS_AFTER).min(events.len())];
    let mut text = "\nAround it\n".to_owned();
    for (number, event) in shown.iter().enumerate() {
        if number == after.min(EVENTS_BEFORE) {
            text.push_str("  ▲ broken\n");
        }
        let place = match event.lane {
            Lane::World => "faults".to_owned(),
            Lane::Server(id) => format!("server {id}"),
            Lane::Clients => "clients".to_owned(),
        };
        // Don't list each repaired link. The end of the fault already implies which links were
        // repaired.
        let what = if event.text.starts_with("mended ") { "links mended" } else { &event.text };
        let what = if event.lane == Lane::World { what.to_owned() } else { shortened(what, WIDTH) };
        text.push_str(&format!("  {:10.6}  {place:8}  {what}\n", seconds(event.at)));
    }
    text
}

/// Returns the keys, locks, elections (`l/0`, `k/3`) and sessions that a violation mentions.
fn subjects(what: &str) -> BTreeSet<&str> {
    let session = |word: &&str| word.len() >= SESSION_DIGITS_MIN && word.bytes().all(|letter| letter.is_ascii_digit());
    words(what).filter(|word| word.trim_matches('/').contains('/') || session(word)).collect()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !(letter.is_alphanumeric() || letter == '/'))
}

/// Returns true if an event is relevant. Faults and changes of a server's condition are always
/// relevant. Calls and entries are relevant only if they mention one of the subjects.
fn concerns(event: &Event, subjects: &BTreeSet<&str>) -> bool {
    // Also match keys that have a subject as their prefix, since a claim's key starts with its
    // lock's name.
    let is_below = |rest: &str| rest.is_empty() || rest.starts_with('/');
    let about = |word: &str| subjects.iter().any(|subject| word.strip_prefix(subject).is_some_and(is_below));
    let names_one = || words(&event.text).any(about);
    match event.lane {
        // Skip events about cut links, since the fault that cut them is already listed.
        Lane::World => !event.text.starts_with("cut "),
        Lane::Server(_) => subjects.is_empty() || !event.text.starts_with("applied") || names_one(),
        Lane::Clients => names_one(),
    }
}

/// For each of the other checkers, lists its first violation and the number of its remaining
/// violations.
fn further(others: &[&Broken]) -> String {
    let mut of_each: BTreeMap<&str, (&Broken, usize)> = BTreeMap::new();
    for other in others {
        of_each.entry(other.checker).or_insert((other, 0)).1 += 1;
    }
    let mut of_each: Vec<(&Broken, usize)> = of_each.into_values().collect();
    of_each.sort_by_key(|(broken, _)| broken.at);
    let lines = of_each.iter().take(OTHERS_MAX).map(|(broken, count)| {
        let what = shortened(broken.what.lines().next().unwrap_or_default(), WIDTH);
        let more = if *count > 1 { format!(" (and {} more)", count - 1) } else { String::new() };
        format!("{:10.6}  {}{more}: {what}", seconds(broken.at), broken.checker)
    });
    listed("Also broken", lines)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{history::Failure, report::sample};

    #[test]
    fn a_failure_names_its_cause_time_and_command() {
        let text = failure_text(&sample::history(), 42, &sample::verdict(), "--profile disk");
        assert!(text.starts_with("SEED 42 FAILED at 5.000000 s: one owner\n  1 and 2 own `l` <both>\n"), "{text}");
        assert!(text.contains("scripts/simulate --seed 42 --profile disk\n"));
        assert!(text.contains("scripts/simulate --shrink 42 --profile disk\n"));
        assert!(text.contains("Not decided: linearizable: too many calls at once\n"));
    }

    #[test]
    fn a_failure_shows_each_servers_condition_and_its_cause() {
        let mut history = sample::history();
        let why = "its snapshot is damaged".to_owned();
        history.failures.push(Failure { at: 4_000_000_000, server: 1, why, excused: false });
        let text = failure_text(&history, 42, &sample::verdict(), "");
        let down = "  1: down since 4.000 s, ended by itself: its snapshot is damaged, cut to 2 3, cut from 2 3\n";
        assert!(text.contains(down), "{text}");
        assert!(text.contains("  2: up since 0.000 s, leads in term 2, cut to 1, cut from 1\n"), "{text}");
    }

    #[test]
    fn later_events_follow_the_violation() {
        let text = failure_text(&sample::history(), 42, &sample::verdict(), "");
        let place = |wanted: &str| text.find(wanted).unwrap_or_else(|| panic!("{wanted}: {text}"));
        assert!(place("faults    Server 1 loses power") < place("▲ broken"));
        assert!(place("▲ broken") < place("links mended"));
    }

    #[test]
    fn events_about_other_keys_are_left_out() {
        let mut verdict = sample::verdict();
        verdict.broken[0].what = "k/7: no order of the calls".to_owned();
        let text = failure_text(&sample::history(), 42, &verdict, "");
        assert!(text.contains("DOWN") && !text.contains("put k=v"), "{text}");
    }

    #[test]
    fn the_first_violation_is_shown_first_and_others_follow() {
        let mut verdict = sample::verdict();
        for at in [1, 2, 3] {
            verdict.broken.push(Broken { checker: "tokens", at, what: format!("goes back, {at}") });
        }
        let text = failure_text(&sample::history(), 1, &verdict, "");
        assert!(text.starts_with("SEED 1 FAILED at 0.000000 s: tokens (fencing tokens only grow"), "{text}");
        assert!(text.contains("tokens (and 1 more): goes back, 2\n    5.000000  one owner: 1 and 2 own"), "{text}");
    }

    #[test]
    fn a_panic_is_shown_first_although_a_checker_names_an_earlier_time() {
        let mut verdict = sample::verdict();
        verdict.broken.push(Broken { checker: crate::checkers::NO_PANIC, at: 6_000_000_000, what: "oops".into() });
        let text = failure_text(&sample::history(), 1, &verdict, "");
        assert!(text.starts_with("SEED 1 FAILED at 6.000000 s: no panic\n  oops\n"), "{text}");
        assert!(text.contains("Also broken\n    5.000000  one owner"), "{text}");
    }

    #[test]
    fn a_passing_seed_has_no_failure_text() {
        assert_eq!(failure_text(&sample::history(), 1, &Verdict::default(), ""), "");
    }
}
