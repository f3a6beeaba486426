//! Logs new losses, and saves the incidents. Both run in the background, and neither waits for the
//! other.

use std::{
    io,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::{Duration, SystemTime},
};

use parking_lot::Mutex;
use ringfence_consensus::Membership;
use ringfence_core::SessionId;
use ringfence_machine::folder::Folder;
use ringfence_proto::peer::{ElectionMarks, LockRecords};
use ringfence_replica::{Stopping, blocking};
use tokio::time::{sleep, timeout};

use super::store::History;
use crate::{
    observe::losses::{
        file::{self, Writer},
        record,
    },
    telemetry::monitors::Monitors,
};

const EVERY: Duration = Duration::from_millis(500);
/// The log counts the losses that it left out once in this many rounds.
const SUMMARY_ROUNDS: u64 = 10;
/// The pause after the file couldn't be written.
const BACK_OFF: Duration = Duration::from_secs(10);
/// A flood of keys gets a new file only this often, or after a snapshot.
const REWRITE_EVERY: Duration = Duration::from_secs(10);
/// How long a stopping server waits for the file.
const END_PATIENCE: Duration = Duration::from_millis(500);

/// Keeps one member's records of locks and keys across restarts.
pub struct Keeper {
    history: Arc<History>,
    directory: Option<PathBuf>,
    /// The directory is held open, because another volume may be mounted on its path later.
    folder: OnceLock<Folder>,
    writer: Mutex<Option<Writer>>,
    /// The marks of elections that the file has.
    saved_marks: Mutex<Vec<u64>>,
}

impl Keeper {
    /// Reads the stored history of this member. Call it before any entry is applied.
    pub fn open(history: &Arc<History>, member: u64, directory: Option<PathBuf>, jobs: &Monitors) -> Arc<Self> {
        for holds in [&history.holds, &history.nodes] {
            holds.losses(|intake| {
                intake.member = member;
                intake.jobs = jobs.clone();
                intake.started_wall_ms = history.started_wall_ms;
            });
        }
        let own = Arc::downgrade(history);
        jobs.recall_with(move |jobs| {
            let Some(history) = own.upgrade() else { return };
            let incidents = history.settled();
            let [.., successes] = incidents.archive.shelves();
            successes.values().for_each(|success| jobs.note(&success.name, success.ended_wall_ms));
        });
        let stored =
            directory.as_deref().and_then(|it| file::read(it, |instance, keys| history.keys.load(instance, keys)));
        history.served.lock().stored = stored.as_ref().map(|stored| (stored.instance, stored.served));
        let frames = stored.as_ref().map_or(&[][..], |stored| &stored.records[..]);
        if let Some(marks) = frames.iter().rev().find_map(|records| records.elections.as_ref()) {
            history.elections.learn(&marks.hashes);
        }
        history.incidents.lock().stored = stored;
        let keeper = Self {
            history: history.clone(),
            directory,
            folder: OnceLock::new(),
            writer: Mutex::default(),
            saved_marks: Mutex::default(),
        };
        // A new directory doesn't exist yet.
        let _ = keeper.folder();
        Arc::new(keeper)
    }

    /// Logs and saves until the server stops.
    pub async fn run(self: Arc<Self>, node: Arc<dyn Membership>, stopping: Stopping) {
        stopping.run(futures::future::join(self.keep_logging(), self.keep_saving(&*node))).await;
    }

    /// Logs and saves for the last time.
    pub async fn close(self: Arc<Self>) {
        self.log(true);
        let _ = timeout(END_PATIENCE, blocking(move || self.save(true))).await;
    }

    async fn keep_logging(&self) {
        for round in 0_u64.. {
            sleep(EVERY).await;
            let sums_up = round.is_multiple_of(SUMMARY_ROUNDS);
            self.log(sums_up);
            if sums_up {
                // Losses and versions must not pile up while a save hangs.
                let history = self.history.clone();
                let _ = blocking(move || {
                    drop(history.settled());
                    history.keys.settle();
                })
                .await;
            }
        }
    }

    fn log(&self, sums_up: bool) {
        let holds = &self.history.holds;
        for mut hold in holds.losses(|intake| std::mem::take(&mut intake.to_log)) {
            record::explain(&mut hold, &self.history.outages.lock());
            tracing::warn!(
                name = &*String::from_utf8_lossy(&hold.name),
                token = hold.token,
                holder = hold.session_owner.as_str(),
                user = hold.user.as_str(),
                session = %SessionId(hold.session_id),
                held_ms = hold.ended_wall_ms.saturating_sub(hold.granted_wall_ms),
                cause = record::cause(&hold).as_str(),
                "a lock was lost"
            );
        }
        if sums_up && let count @ 1.. = holds.losses(|intake| std::mem::take(&mut intake.not_logged)) {
            tracing::warn!(count, "more locks were lost than the log names; see `ringfence lock history`");
        }
        self.log_sessions(sums_up);
    }

    fn log_sessions(&self, sums_up: bool) {
        let nodes = &self.history.nodes;
        let mut lost = nodes.losses(|intake| std::mem::take(&mut intake.to_log));
        for of_session in lost.chunk_by_mut(|one, other| one.session_id == other.session_id) {
            record::explain(&mut of_session[0], &self.history.outages.lock());
            let first = &of_session[0];
            let keys: Vec<_> =
                of_session.iter().map(|it| format!("{:.200}", String::from_utf8_lossy(&it.name))).collect();
            tracing::warn!(
                session = %format_args!("{:#x}", first.session_id),
                holder = first.session_owner.as_str(),
                user = first.user.as_str(),
                first_nodes = keys.join(" ").as_str(),
                cause = record::cause(first).as_str(),
                "a ZooKeeper session lost its nodes"
            );
        }
        if sums_up && let count @ 1.. = nodes.losses(|intake| std::mem::take(&mut intake.not_logged)) {
            tracing::warn!(
                count,
                "more ZooKeeper sessions were lost than the log names; see `ringfence lock history zk`"
            );
        }
    }

    async fn keep_saving(self: &Arc<Self>, node: &dyn Membership) {
        if self.directory.is_some() {
            // The member has created a new directory by now. The first save reports any error.
            let keeper = self.clone();
            let _ = blocking(move || keeper.folder().map(drop)).await;
        }
        let mut snapshot = 0;
        let mut has_failed = false;
        loop {
            sleep(if has_failed { BACK_OFF } else { EVERY }).await;
            // A restart replays only the entries after the snapshot, so the file must reach it.
            let newest = node.status().snapshot;
            let is_due = std::mem::replace(&mut snapshot, newest) != newest;
            let keeper = self.clone();
            let saved = blocking(move || keeper.save(is_due)).await.flatten();
            if !has_failed && let Err(error) = &saved {
                tracing::warn!(%error, file = file::NAME, "the lock history can't be saved, so a restart would lose its end");
            }
            has_failed = saved.is_err();
        }
    }

    fn folder(&self) -> io::Result<Option<&Folder>> {
        if let Some(directory) = self.directory.as_deref().filter(|_| self.folder.get().is_none()) {
            let _ = self.folder.set(Folder::open(directory)?);
        }
        Ok(self.folder.get())
    }

    /// Saves new incidents, marks and versions. If `is_due`, also saves that there were none.
    pub(crate) fn save(&self, is_due: bool) -> io::Result<()> {
        let (instance, keys) = (self.history.instance(), &self.history.keys);
        if self.directory.is_none() {
            keys.saved(keys.settle());
        }
        let Some(directory) = self.folder()?.filter(|_| instance != 0) else { return Ok(()) };
        let mut slot = self.writer.lock();
        let hashes = self.history.elections.names().0;
        let is_changed = std::mem::replace(&mut *self.saved_marks.lock(), hashes.clone()) != hashes;
        let marks = ElectionMarks { hashes };
        let new_marks = is_changed.then(|| marks.clone());
        // After an error, the slot stays empty, and the next save writes everything.
        let appended = slot.take().map(|writer| self.append(writer, directory, new_marks, is_due)).transpose()?;
        let writer = match appended.flatten() {
            Some(writer) => writer,
            None => {
                let locks = LockRecords { elections: Some(marks), ..self.history.settled().take_all() };
                let (versions, purges) = keys.take_all();
                let writer = Writer::create(directory, instance, &locks, versions.frames())?;
                if !keys.has_saved_purges() {
                    // A power cut must not bring the former file back.
                    directory.sync()?;
                }
                keys.saved(purges);
                writer
            }
        };
        let ago = self.history.served.lock().ago(instance).unwrap_or_default();
        slot.insert(writer).set_served(SystemTime::now() - ago)
    }

    /// Returns `None` if the file must be written anew.
    fn append(
        &self,
        mut writer: Writer,
        directory: &Folder,
        new_marks: Option<ElectionMarks>,
        is_due: bool,
    ) -> io::Result<Option<Writer>> {
        let keys = &self.history.keys;
        let locks = self.history.settled().take_unsaved().map(|new| LockRecords { elections: new_marks, ..new });
        let Some(locks) = locks.filter(|locks| writer.can_append(self.history.instance(), locks)) else {
            return Ok(None);
        };
        let versions = keys.take_unsaved(writer.key_bytes);
        let may_wait = !is_due && keys.has_saved_purges() && writer.created.elapsed() < REWRITE_EVERY;
        if !writer.is_in(directory)? || (versions.is_none() && !may_wait) {
            return Ok(None);
        }
        if let Some(versions) = versions.filter(|new| is_due || !new.versions.is_empty() || !new.holes.is_empty()) {
            writer.append_keys(versions.frames())?;
        }
        if is_due || locks.elections.is_some() || file::has_incidents(&locks) {
            writer.append(&locks)?;
        }
        if is_due {
            writer.sync_keys()?;
        }
        Ok(Some(writer))
    }
}
