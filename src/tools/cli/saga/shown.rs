//! A run as a table row, as lines for people, and as JSON.

use std::cmp::Ordering;

use ringfence_patterns::{RunInfo, RunState};

use crate::output::{Object, Table, aligned, escape, wall_time};

/// The table of `saga list`.
pub const TABLE: Table<'static, RunInfo> = Table { header: &["ID", "STATE", "STEP", "STARTED", "WHY"], row };

fn row(run: &RunInfo) -> Vec<String> {
    let refused = run.refused.as_ref();
    let step = run.step.as_deref().or(refused.map(|refusal| refusal.step.as_str())).unwrap_or("-");
    let why = run.error.as_deref().or(refused.map(|refusal| refusal.why.as_str())).unwrap_or_default();
    [&run.id, state(run), step, &wall_time(run.started_ms), why].map(|cell: &str| escape(cell.as_bytes())).into()
}

fn state(run: &RunInfo) -> &str {
    match (&run.stuck, &run.state) {
        (Some(_), RunState::Undoing) => "stuck undoing",
        (Some(_), _) => "stuck",
        (None, state) => state.as_str(),
    }
}

/// All of a run but its data.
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
}

/// The data on one line. JSON has raw line ends and tabs only between its tokens.
fn data(run: &RunInfo) -> String {
    run.data.as_ref().map_or("null", |data| data.get()).replace(['\n', '\r', '\t'], "")
}

/// [`object`] with the data, which is copied as text: parsing it would round long numbers.
pub fn json_with_data(name: &str, run: &RunInfo) -> String {
    let line = object(name, run).to_line();
    format!("{},\"data\":{}}}", line.strip_suffix('}').unwrap_or(&line), data(run))
}

/// The output of `saga show` for people.
pub fn lines(name: &str, run: &RunInfo) -> String {
    let facts = [
        ("run", Some(format!("{name} {}", run.id))),
        ("state", Some(state(run).to_owned())),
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
    format!("{}\n{}", aligned(&[], facts), aligned(&[], steps)).trim_end().to_owned()
}

fn step_state(run: &RunInfo, index: usize) -> &'static str {
    let refused = run.refused.as_ref().and_then(|refusal| run.steps.iter().position(|step| *step == refusal.step));
    match (&run.state, index.cmp(&run.at)) {
        (RunState::Done, _) | (RunState::Running | RunState::Undoing, Ordering::Less) => "done",
        (RunState::Running, Ordering::Equal) => "now",
        (RunState::Undoing, Ordering::Equal) => "being undone",
        _ if refused == Some(index) => "refused",
        _ if refused > Some(index) => "undone",
        _ => "-",
    }
}
