//! Formats a run as a table row, as text, or as JSON.

use std::cmp::Ordering;

use ringfence_patterns::{HistoryEntry, RunInfo, RunState, WaitKind};

use crate::output::{Object, Table, aligned, escape, wall_time};

/// The table of `saga list`.
pub const TABLE: Table<'static, RunInfo> = Table { header: &["ID", "STATE", "STEP", "STARTED", "WHY"], row };

fn row(run: &RunInfo) -> Vec<String> {
    let refused = run.refused.as_ref();
    let step = run.step.as_deref().or(refused.map(|refusal| refusal.step.as_str())).unwrap_or("-");
    let wait = wait(run);
    let why =
        run.error.as_deref().or(wait.as_deref()).or(refused.map(|refusal| refusal.why.as_str())).unwrap_or_default();
    [&run.id, state(run), step, &wall_time(run.started_ms), why].map(|cell: &str| escape(cell.as_bytes())).into()
}

fn state(run: &RunInfo) -> &str {
    match (&run.stuck, &run.state) {
        (Some(_), RunState::Undoing) => "stuck undoing",
        (Some(_), _) => "stuck",
        (None, state) => state.as_str(),
    }
}

fn wait(run: &RunInfo) -> Option<String> {
    if run.awaits_outcome() {
        return Some("waits for the step's outcome before it undoes anything".to_owned());
    }
    let wait = run.wait?;
    let (subject, before_time) = match wait.kind {
        WaitKind::Signal => ("waits for its signal", " until"),
        WaitKind::Service => ("waits for the service", "; the next poll is at"),
        _ => ("waits", " until"),
    };
    Some(wait.until_ms.map_or_else(|| subject.to_owned(), |ms| format!("{subject}{before_time} {}", wall_time(ms))))
}

/// Returns a run as a JSON object, without its history and its data.
pub fn object(name: &str, run: &RunInfo) -> Object {
    let refused = run.refused.as_ref();
    let refused = refused.map(|it| Object::new().field("step", it.step.as_str()).field("why", it.why.as_str()));
    Object::new()
        .field("name", name)
        .field("id", run.id.as_str())
        .field("state", run.state.as_str())
        .field("stuck", run.stuck.as_ref().map(|stuck| stuck.as_str()))
        .field("version", run.version)
        .field("steps", run.steps.clone())
        .field("step", run.step.as_deref())
        .field("failures", run.failures)
        .field("error", run.error.as_deref())
        .field("refused", refused)
        .field("trace", run.trace.as_deref())
        .field("started_wall_ms", run.started_ms)
        .field("changed_wall_ms", run.changed_ms)
        .field("waits_for", run.wait.map(|wait| wait.kind.as_str()))
        .field("until_wall_ms", run.wait.and_then(|wait| wait.until_ms))
        .field("awaits_outcome", run.awaits_outcome())
}

/// Returns the run's data on one line. Removing raw newlines and tabs is safe, because JSON has
/// them only between tokens.
fn data(run: &RunInfo) -> String {
    run.data.as_ref().map_or("null", |data| data.get()).replace(['\n', '\r', '\t'], "")
}

/// Like [`object`], but adds the history and the data. The data is copied as text, because parsing
/// it would round long numbers.
pub fn json_with_data(name: &str, run: &RunInfo) -> String {
    let entry = |entry: &HistoryEntry| {
        let object =
            Object::new().field("wall_ms", entry.ms).field("step", entry.step.as_str()).field("undo", entry.undo);
        object.field("event", entry.event.as_str()).field("why", entry.why.as_deref()).field("repeats", entry.repeats)
    };
    let line =
        object(name, run).list("history", run.history.iter().map(entry)).field("forgotten", run.forgotten).to_line();
    format!("{},\"data\":{}}}", line.strip_suffix('}').unwrap_or(&line), data(run))
}

/// The output of `saga show` for people.
pub fn lines(name: &str, run: &RunInfo) -> String {
    let facts = [
        ("run", Some(format!("{name} {}", run.id))),
        ("state", Some(state(run).to_owned())),
        ("wait", wait(run)),
        ("error", run.error.clone()),
        ("failures", (run.failures > 0).then(|| run.failures.to_string())),
        ("refused", run.refused.as_ref().map(|refusal| format!("{}: {}", refusal.step, refusal.why))),
        ("version", run.version.map(|version| version.to_string())),
        ("started", Some(wall_time(run.started_ms))),
        ("changed", Some(wall_time(run.changed_ms))),
        ("trace", run.trace.clone()),
        ("data", Some(data(run))),
    ];
    let facts = facts.into_iter().filter_map(|(label, text)| Some(vec![label.to_owned(), escape(text?.as_bytes())]));
    let steps = run.steps.iter().enumerate();
    let steps = steps.map(|(index, step)| vec![escape(step.as_bytes()), step_state(run, index).to_owned()]);
    let forgotten =
        if run.forgotten > 0 { format!("{} earlier events are not kept\n", run.forgotten) } else { String::new() };
    let history = aligned(&[], run.history.iter().map(history_row));
    format!("{}\n{}\n{forgotten}{history}", aligned(&[], facts), aligned(&[], steps)).trim_end().to_owned()
}

fn history_row(entry: &HistoryEntry) -> Vec<String> {
    let step = format!("{}{}", if entry.undo { "undo of " } else { "" }, entry.step);
    let times = if entry.repeats > 0 { format!(" {} times", u64::from(entry.repeats) + 1) } else { String::new() };
    let why = entry.why.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
    [wall_time(entry.ms), step, format!("{}{times}{why}", entry.event)].map(|cell| escape(cell.as_bytes())).into()
}

fn step_state(run: &RunInfo, index: usize) -> &'static str {
    let refused = run.refused.as_ref().and_then(|refusal| run.steps.iter().position(|step| *step == refusal.step));
    let has = |undo: bool, event: &str| {
        run.history.iter().any(|entry| entry.step == run.steps[index] && entry.undo == undo && entry.event == event)
    };
    let done = if has(false, "skipped") {
        "skipped"
    } else if has(false, "timeout") && !has(false, "done") {
        "timed out"
    } else {
        "done"
    };
    match (&run.state, index.cmp(&run.at)) {
        (RunState::Done, _) | (RunState::Running | RunState::Undoing, Ordering::Less) => done,
        (RunState::Running, Ordering::Equal) if run.wait.is_some() => "waits",
        (RunState::Running, Ordering::Equal) => "now",
        (RunState::Undoing, Ordering::Equal) if run.awaits_outcome() => "outcome unknown",
        (RunState::Undoing, Ordering::Equal) => "being undone",
        _ if has(true, "skipped") => "undo skipped",
        _ if has(true, "kept") && has(false, "skipped") => "skipped",
        _ if has(true, "kept") || (has(false, "done") && !has(true, "done") && !has(false, "waits")) => {
            "done; it has no undo, so its effect stays"
        }
        _ if has(false, "timeout") => "timed out",
        _ if has(false, "cancelled") => "cancelled",
        _ if refused == Some(index) => "refused",
        _ if refused > Some(index) => "undone",
        _ => "-",
    }
}
