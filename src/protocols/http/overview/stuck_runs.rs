//! Finds the sagas that have stuck runs.

use std::collections::BTreeSet;

use ringfence_core::{KeyVersion, Span};
use ringfence_service::{caller_view::Visible, proposer::wall_ms};

use super::{
    findings::Finding,
    trouble::{Kind, Severity},
};
use crate::sagas::{MARK, Run, signal_key};

/// Maximum number of keys to scan for sagas. The limit affects only sagas without a worker, since
/// all other sagas are found through their workers' locks.
const SEARCHED_MAX: usize = 200_000;
const FINDINGS_MAX: usize = 10;

/// Returns one finding for each saga that has stuck runs, among the sagas that the caller may read.
pub fn findings(visible: &Visible) -> Vec<Finding> {
    sagas(visible).iter().filter_map(|saga| finding(visible, saga)).take(FINDINGS_MAX).collect()
}

fn saga_of(key: &[u8]) -> Option<&str> {
    let (name, rest) = key.split_at(key.iter().position(|byte| *byte == b'~')?);
    rest.starts_with(MARK.as_bytes()).then(|| str::from_utf8(name).ok())?
}

fn sagas(visible: &Visible) -> BTreeSet<String> {
    let mut names: BTreeSet<_> = visible.locks().filter_map(|lock| saga_of(lock.name)).map(str::to_owned).collect();
    let (mut rest, mut left) = (Span::From("\0".into()), SEARCHED_MAX);
    loop {
        let found = visible.keys(&rest).take(left).enumerate().find_map(|(seen, it)| Some((seen, saga_of(it.key)?)));
        let Some((seen, name)) = found else { return names };
        // Skip the rest of this saga's keys: `0` is the character after `/`, so `~saga0` sorts
        // after all of those keys.
        (rest, left) = (Span::From(format!("{name}~saga0").into()), left - seen - 1);
        names.insert(name.to_owned());
    }
}

fn finding(visible: &Visible, saga: &str) -> Option<Finding> {
    let (versions, runs) = (format!("{saga}{MARK}v"), format!("{saga}{MARK}run/"));
    let living = visible
        .keys(&Span::Prefix(versions.clone().into()))
        .filter(|key| key.claim)
        .filter_map(|claim| str::from_utf8(&claim.key[versions.len()..]).ok()?.split_once('~')?.0.parse::<u32>().ok());
    let living: BTreeSet<_> = living.collect();
    let stuck = visible.keys(&Span::Prefix(runs.clone().into())).filter(|run| !is_plainly_fine(run.value, &living));
    let stuck = stuck.filter_map(|run| {
        let id = String::from_utf8_lossy(run.key.get(runs.len() + "07/".len()..)?);
        cause(visible, saga, &id, &run, &living).map(|why| (run.wall_ms, id, why))
    });
    let mut count = 0;
    let (since_wall_ms, id, why) = stuck.inspect(|_| count += 1).min()?;
    Some(Finding {
        kind: Kind::Saga,
        severity: Severity::Warning,
        title: if count == 1 {
            format!("1 run of {saga} is stuck")
        } else {
            format!("{count} runs of {saga} are stuck")
        },
        detail: format!("Run {id}: {why}. `ringfence saga list {saga} --stuck` shows all causes."),
        since_wall_ms,
        node: None,
        lock: None,
    })
}

/// A quick check that a run isn't stuck, and that a worker for the run's version is alive. It
/// avoids decoding most records. The check relies on `version` and `stuck` coming before the run's
/// data in the record.
fn is_plainly_fine(record: &[u8], living: &BTreeSet<u32>) -> bool {
    let fields = || {
        let (version, rest) = str::from_utf8(record).ok()?.strip_prefix("{\"version\":")?.split_once(',')?;
        Some((version.parse().ok()?, rest.split_once("\"stuck\":")?.1))
    };
    fields().is_some_and(|(version, stuck)| living.contains(&version) && stuck.starts_with("null"))
}

fn cause(visible: &Visible, saga: &str, id: &str, key: &KeyVersion<&[u8]>, living: &BTreeSet<u32>) -> Option<String> {
    let Ok(run) = serde_json::from_slice::<Run>(key.value) else { return Some("its record is unreadable".to_owned()) };
    if let Some(stuck) = run.stuck {
        return Some(run.error.unwrap_or(stuck));
    }
    let is_signalled = |step: &String| visible.keys(&Span::Key(signal_key(saga, id, step).into())).next().is_some();
    let is_due = run.wait.is_none_or(|wait| wait.until_ms.is_some_and(|until_ms| until_ms <= wall_ms()));
    let is_orphan = !living.contains(&run.version) && (is_due || run.steps.get(run.at).is_some_and(is_signalled));
    is_orphan.then(|| format!("no living worker has version {}", run.version))
}
