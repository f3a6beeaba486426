//! Copies the changes of etcd as they happen.

use std::time::Duration;

use futures::FutureExt;
use futures::channel::mpsc;
use ringfence_etcd_proto::etcdserverpb::watch_request::RequestUnion;
use ringfence_etcd_proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use ringfence_etcd_proto::mvccpb::event::EventType;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::compare::Scope;
use super::error::ImportError;
use super::mark;
use super::server::Member;
use super::writer::Writer;
use crate::output::exit;
use crate::output::failure::Failure;

/// Interval between polls. Each poll checks the watch's progress, and whether another import has
/// taken over.
const POLL_PERIOD: Duration = Duration::from_secs(1);
/// Maximum number of watch responses to batch before waiting for their changes to be written.
const ANSWERS_MAX: usize = 1000;
/// How long etcd's keys must stay unchanged before an import ends.
const QUIET: Duration = Duration::from_secs(2);
/// How long an import waits for the keys to stop changing. The leases of stopped clients expire
/// during this time.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);

/// When to stop following etcd's changes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Until {
    /// Only when an error stops the import.
    Stopped,
    /// When everything is copied and etcd's keys no longer change.
    Quiet,
}

/// How far the import has followed etcd's changes.
struct Progress {
    /// All changes up to this revision are written.
    complete: i64,
    /// etcd's newest revision as of the last poll, and as of the poll before that.
    newest: i64,
    newest_before: i64,
    changed: Instant,
    /// When the copy first caught up with etcd.
    caught_up: Option<Instant>,
}

impl Progress {
    /// Whether the import has caught up and etcd's keys have stopped changing. Called at each poll.
    fn is_quiet(&mut self) -> Result<bool, ImportError> {
        if self.complete < self.newest_before {
            return Ok(false);
        }
        if self.changed.elapsed() >= QUIET {
            return Ok(true);
        }
        if self.caught_up.get_or_insert_with(Instant::now).elapsed() < SETTLE_TIMEOUT {
            return Ok(false);
        }
        Err(still_written())
    }
}

pub fn still_written() -> ImportError {
    let failure = Failure::new(exit::REFUSED, "STILL_WRITTEN", "etcd's keys still change");
    let step = "stop the programs that write them, and run the command again: the import resumes where it stopped";
    failure.next(step).into()
}

/// Copies all changes from this revision on, and returns their number.
pub async fn follow(
    etcd: &Member,
    scope: &Scope,
    from: i64,
    writer: &mut Writer<'_>,
    until: Until,
) -> Result<u64, ImportError> {
    let (asking, asked) = mpsc::unbounded();
    let ask = |what| {
        // Ignore a send error: if the stream has ended, the next receive reports it.
        let _ = asking.unbounded_send(WatchRequest { request_union: Some(what) });
    };
    ask(RequestUnion::CreateRequest(WatchCreateRequest {
        key: scope.key.clone(),
        range_end: scope.end.clone(),
        start_revision: from,
        fragment: true,
        ..WatchCreateRequest::default()
    }));
    let failed = |status| ImportError::of("etcd", &status);
    // etcd cancels a watch whose token has expired. So count the keys first: that call renews the
    // token if necessary.
    let (_, newest) = scope.count(etcd).await?;
    let mut answers = etcd.watch().watch(asked).await.map_err(failed)?.into_inner();
    let mut polls = interval(POLL_PERIOD);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut progress =
        Progress { complete: from - 1, newest, newest_before: newest, changed: Instant::now(), caught_up: None };
    let mut changes = 0;
    loop {
        tokio::select! {
            biased;
            _ = polls.tick() => {
                writer.mark.check(writer.cluster).await?;
                if until == Until::Quiet && progress.is_quiet()? {
                    return Ok(changes);
                }
                progress.newest_before = progress.newest;
                progress.newest = etcd.revision().await?;
                ask(RequestUnion::ProgressRequest(WatchProgressRequest {}));
            }
            answer = answers.message() => match answer.map_err(failed)? {
                Some(answer) => {
                    let refusals = writer.report.refusals();
                    let mut copied = copy(answer, writer).await?;
                    // Batch the responses that have already arrived into the same transactions.
                    for _ in 0..ANSWERS_MAX {
                        let Some(answer) = answers.message().now_or_never() else { break };
                        let Some(answer) = answer.map_err(failed)? else { break };
                        copied = copied.and(copy(answer, writer).await?);
                    }
                    writer.flush().await?;
                    let refused = writer.report.refusals() - refusals;
                    progress.complete = progress.complete.max(copied.complete);
                    changes += copied.changes;
                    if copied.changes > 0 {
                        progress.changed = Instant::now();
                    }
                    writer.report.followed(copied.last, progress.newest, copied.changes.saturating_sub(refused))?;
                }
                None => return Err(ImportError::Transient("etcd has ended the watch".to_owned())),
            },
        }
    }
}

/// A summary of the changes that were copied from one or more watch responses.
struct Copied {
    /// The watch has delivered all changes up to this revision.
    complete: i64,
    /// The revision of the last change.
    last: i64,
    changes: u64,
}

impl Copied {
    fn and(self, next: Self) -> Self {
        Self {
            complete: self.complete.max(next.complete),
            last: self.last.max(next.last),
            changes: self.changes + next.changes,
        }
    }
}

async fn copy(answer: WatchResponse, writer: &mut Writer<'_>) -> Result<Copied, ImportError> {
    if answer.compact_revision > 0 {
        return Err(ImportError::Transient("etcd has compacted the history that was needed next".to_owned()));
    }
    if answer.canceled {
        return Err(ImportError::Transient(format!("etcd has ended the watch: {}", answer.cancel_reason)));
    }
    // Only a progress notification proves that all changes up to the header's revision have
    // arrived. In a response that has events or confirms the watch's creation, the header may be
    // ahead of changes that are still to come.
    let is_progress = answer.events.is_empty() && !answer.created;
    let complete = answer.header.filter(|_| is_progress).map_or(0, |header| header.revision);
    let mut copied = Copied { complete, last: 0, changes: answer.events.len() as u64 };
    for event in answer.events {
        let kind = event.r#type();
        let Some(kv) = event.kv else { continue };
        copied.last = kv.mod_revision;
        match kind {
            _ if kv.key == mark::KEY => {}
            EventType::Put => {
                let is_new = kv.version == 1;
                writer.put(kv, is_new).await?;
            }
            EventType::Delete => writer.delete(kv.key).await?,
        }
    }
    Ok(copied)
}
