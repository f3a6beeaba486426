//! Checks a running member's files, and writes damaged ones anew.
//!
//! The member has its whole state in memory, so it needs no other member for that. It never exits
//! for damage, because the exits of two members could discard the last good copies. The mending
//! needs this member's Raft, so Raft [never waits](crate::storage::log_store::loss) for it.

use std::{
    fs::File,
    io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};

use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;
use ringfence_consensus::AlarmKind;
use ringfence_core::Entry;
use ringfence_replica::{Replica, blocking, wall_ms};
use tokio::time::Instant;

use super::{
    purging::FILE_BYTES_PER_BYTE,
    reclaim::{Reclaimer, wait_for},
};
use crate::{
    DataPlace,
    alarms::alarm,
    handle::leading_term,
    membership::{participation::Stage, parts::Parts},
    network::timeouts::doubling,
    runtime::Runtime,
    storage::{
        backends::Flaw,
        disk::Disk,
        evidence::TIMES_FREE,
        growth::share_of,
        pace::Pace,
        repair::{
            home::{Home, folder_name},
            rules,
        },
    },
    types::Proposal,
};

const POLL_EVERY: Duration = Duration::from_millis(250);
/// How often the member looks whether `.damaged` exists.
const EVIDENCE_EVERY: Duration = Duration::from_secs(2);
/// The longest pause after a repair that has failed. Each attempt may write a snapshot.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);
/// A dying disk gives ever more findings, so only this many a day get a folder in `.damaged`.
const FOLDERS_A_DAY_MAX: usize = 3;
/// Copying a log of this size is quicker than even the smallest snapshot with its purge.
const QUICK_COPY_BYTES: u64 = 256 << 10;

/// Starts the tasks, which run until the node stops.
pub fn start(parts: &Arc<Parts>, replica: Arc<Replica>) {
    // Nothing but a check notices damage to a simulated disk.
    if parts.settings.scrub_interval.is_zero() && matches!(parts.settings.data, DataPlace::Memory(_)) {
        return;
    }
    let scrubber = Scrubber {
        parts: parts.clone(),
        reclaimer: Reclaimer::new(parts, replica),
        mended: Mutex::default(),
        lock: Mutex::default(),
    };
    Runtime::spawn(async move {
        let work = async {
            scrubber.await_own_files().await;
            futures::future::join3(scrubber.keep_checking(), scrubber.keep_mending(), scrubber.keep_warning()).await
        };
        scrubber.parts.stopping.run(work).await;
    });
}

struct Scrubber {
    parts: Arc<Parts>,
    reclaimer: Reclaimer,
    /// A finding in the member file, which its check has written anew at once.
    mended: Mutex<Option<Flaw>>,
    /// The directory's lock, if its first file was deleted.
    lock: Mutex<Option<File>>,
}

impl Scrubber {
    /// Waits for the end of a repair that began with the member's start.
    async fn await_own_files(&self) {
        if self.parts.disk.repair.is_some() {
            while self.parts.participation.stage() != Stage::TakesPart {
                Runtime::sleep(POLL_EVERY / 5).await;
            }
            self.repaired().await;
        }
    }

    async fn keep_checking(&self) {
        let (interval, id) = (self.parts.settings.scrub_interval, self.parts.settings.id);
        if interval.is_zero() {
            return;
        }
        // Members that start together check at different times.
        let mut due = Instant::now() + Duration::from_millis(share_of(id, interval.as_millis() as u64));
        loop {
            Runtime::sleep(due.saturating_duration_since(Instant::now())).await;
            due = Instant::now() + interval;
            match self.check().await {
                Ok(()) => self.parts.file_checks.lock().checked_wall_ms = wall_ms(),
                Err(error) => tracing::warn!(%error, "this member couldn't finish the check of its files"),
            }
        }
    }

    async fn check(&self) -> io::Result<()> {
        let (disk, stopping) = (self.parts.disk.clone(), self.parts.stopping.clone());
        let check = move || {
            let is_stopping = || stopping.is_stopping();
            let log = disk.log.check(&Pace::gentle(&is_stopping));
            let snapshots = disk.snapshots.check(&Pace::gentle(&is_stopping));
            (log.and(snapshots), disk.identity.member_file.mend())
        };
        let (checked, mended) = blocking(check).await?;
        if let Some(flaw) = mended? {
            *self.mended.lock() = Some(flaw);
        }
        self.restore_lock().await;
        checked
    }

    /// The file holds no data, so a failure mustn't hold a repair up.
    async fn restore_lock(&self) {
        let home = self.parts.disk.home.clone();
        match blocking(move || home.restore_lock()).await.flatten() {
            Ok(None) => {}
            Ok(restored) => *self.lock.lock() = restored,
            Err(error) => tracing::warn!(%error, "the data directory's lock file can't be created again"),
        }
    }

    /// Only this task reports findings, so that no repair ends the alarm of another.
    async fn keep_mending(&self) {
        let disk = &self.parts.disk;
        let mut had_damaged_log = false;
        loop {
            // An election may wait for a lost log.
            let changed = disk.log.loss().changed();
            if !disk.log.loss().is_present() || disk.log.damage().is_none() {
                let _ = Runtime::timeout(POLL_EVERY, changed).await;
            }
            // The deletion that took the log may have gone on after a quick mending.
            if had_damaged_log || disk.log.damage().is_some() {
                self.look_beside_log().await;
            }
            let (log, paths) = (disk.log.damage(), disk.home.paths());
            had_damaged_log = log.is_some();
            // Files that the storage knows only by name are in the data directory, or in
            // `snapshots`.
            let within = |folder: PathBuf| move |flaw: Flaw| Flaw { file: folder.join(flaw.file), ..flaw };
            let mut flaws: Vec<Flaw> =
                disk.snapshots.take_findings().into_iter().map(within(paths.snapshots())).collect();
            flaws.extend(log.clone().map(|flaw| match flaw.file.starts_with(&paths.directory) {
                true => flaw,
                false => within(paths.directory.clone())(flaw),
            }));
            flaws.extend(self.mended.lock().take());
            if flaws.is_empty() {
                continue;
            }
            let member_file = disk.identity.member_file.clone();
            if let Ok(Err(displaced)) = blocking(move || member_file.expect_own()).await {
                return self.parts.failure.set(displaced.to_string());
            }
            // A restart would refuse the log. A quarantined member acknowledges nothing anyway.
            let note_loss = || {
                if log.is_some() && self.parts.participation.shares_state() {
                    disk.log.note_loss();
                }
            };
            // The first attempt may wait for room, and writes mustn't get that room first.
            if disk.free_space.is_full() {
                note_loss();
            }
            let evidence = self.report(&flaws).await;
            // The first attempt may fail because it meets further damage.
            for pause in doubling(POLL_EVERY / 5, RETRY_PAUSE_MAX) {
                let Err(error) = self.mend(log.is_some(), evidence.clone()).await else { break };
                note_loss();
                tracing::warn!(%error, next_try_in = ?pause, "the damaged files can't be written anew yet");
                self.raise(format!("{}. It can't write them anew yet: {error}. Don't restart it", self.found(&flaws)));
                Runtime::sleep(pause).await;
            }
            self.restore_lock().await;
            tracing::info!("this member has written its damaged files anew, and nothing is lost");
            self.repaired().await;
        }
    }

    /// Looks for the files without which a new log would be of no use. Reads no large file.
    async fn look_beside_log(&self) {
        let disk = self.parts.disk.clone();
        let look = move || {
            disk.snapshots.look_for_newest();
            disk.identity.member_file.mend()
        };
        // The mending reports an error of the member file.
        if let Ok(Ok(Some(flaw))) = blocking(look).await {
            *self.mended.lock() = Some(flaw);
        }
    }

    /// Counts a finding, raises the alarm, and returns the folder for the evidence, if there is
    /// one.
    async fn report(&self, flaws: &[Flaw]) -> Option<String> {
        self.parts.file_checks.lock().findings += 1;
        let note = self.found(flaws);
        self.raise(format!("{note}. It writes them anew from memory"));
        let home = self.parts.disk.home.clone();
        let begun = blocking(move || begin_evidence(&*home, &note)).await.flatten();
        begun.inspect_err(|error| tracing::warn!(%error, "the finding can't be stored")).ok()?
    }

    fn found(&self, flaws: &[Flaw]) -> String {
        let flaws: Vec<String> = flaws.iter().map(Flaw::to_string).collect();
        format!("member {} has found damaged files ({})", self.parts.settings.id, flaws.join("; "))
    }

    fn raise(&self, message: String) {
        self.parts.admission.alarms.raise(self.parts.settings.id, alarm(AlarmKind::Damaged, message));
    }

    async fn mend(&self, has_damaged_log: bool, evidence: Option<String>) -> io::Result<()> {
        let Parts { raft, disk, participation, .. } = &*self.parts;
        if !participation.shares_state() && (has_damaged_log || disk.snapshots.has_damage()) {
            return Err(io::Error::other("its state differs from the majority's, and its files are the evidence"));
        }
        if disk.snapshots.has_damage() {
            // A full member may have only this snapshot, and has written it into the reserve.
            disk.free_space.lend_reserve(true);
            raft.trigger().snapshot().await.map_err(io::Error::other)?;
            wait_for(|| !disk.snapshots.has_damage()).await;
            disk.free_space.lend_reserve(false);
        }
        if disk.snapshots.has_damage() {
            let free = disk.free_space.free_bytes();
            return Err(io::Error::other(format!("the new snapshot isn't written, with {free} bytes free")));
        }
        self.clear_damaged_snapshots(evidence.clone()).await?;
        if has_damaged_log {
            self.mend_log(evidence).await?;
        }
        let member_file = disk.identity.member_file.clone();
        blocking(move || member_file.mend()).await?.map(drop)
    }

    async fn mend_log(&self, evidence: Option<String>) -> io::Result<()> {
        let Parts { raft, disk, .. } = &*self.parts;
        let rewrite = || disk.log.rewrite(evidence.clone().filter(|_| has_room_for(disk, disk.log.disk_bytes())));
        if !(self.is_copied_quickly() && rewrite().await.is_ok()) {
            // Damaged entries can't be copied, so a snapshot must take their place.
            self.reclaimer.trim().await?;
            rewrite().await?;
        }
        // A leader's copies in the lost log didn't count. Raft counts them with the next entry.
        if leading_term(raft).is_some() && self.parts.local_committed() < disk.log.end() {
            let empty = Proposal::new(&Entry::default()).map_err(io::Error::other)?;
            raft.client_write_ff(empty, None).await.map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Whether the log's file has merely lost its name, and a copy costs less than a snapshot.
    fn is_copied_quickly(&self) -> bool {
        let Disk { log, free_space, .. } = &self.parts.disk;
        let file_bytes = log.nameless_bytes().map(|bytes| bytes.saturating_mul(FILE_BYTES_PER_BYTE));
        let most = self.reclaimer.state_bytes().max(QUICK_COPY_BYTES);
        file_bytes.is_some_and(|bytes| bytes <= most && free_space.holds(bytes))
    }

    async fn clear_damaged_snapshots(&self, evidence: Option<String>) -> io::Result<()> {
        let disk = self.parts.disk.clone();
        let clear = move || {
            let bytes = disk.snapshots.set_aside_bytes();
            if let Some(folder) = evidence.filter(|_| bytes > 0 && has_room_for(&disk, bytes))
                && let Err(error) = disk.home.keep_snapshots(&folder)
            {
                tracing::warn!(%error, "a damaged snapshot can't be kept");
            }
            disk.snapshots.remove_set_aside()
        };
        blocking(clear).await?
    }

    async fn repaired(&self) {
        self.parts.file_checks.lock().repairs += 1;
        self.review_evidence().await;
        self.parts.admission.alarms.clear(AlarmKind::Damaged, self.parts.settings.id);
    }

    async fn keep_warning(&self) {
        loop {
            let alarms = self.parts.admission.alarms.list();
            if alarms.iter().all(|alarm| alarm.kind != AlarmKind::Damaged) {
                self.review_evidence().await;
            }
            Runtime::sleep(EVIDENCE_EVERY).await;
        }
    }

    /// Keeps an alarm raised for as long as `.damaged` exists.
    async fn review_evidence(&self) {
        let (home, alarms, id) = (self.parts.disk.home.clone(), &self.parts.admission.alarms, self.parts.settings.id);
        let place = home.paths().damaged();
        let Ok(Ok(evidence)) = blocking(move || home.evidence()).await else { return };
        let Some(folders) = evidence else { return alarms.clear(AlarmKind::Repaired, id) };
        let newest = folders.iter().max().map_or_else(|| place.clone(), |folder| place.join(folder));
        let message = format!(
            "member {id} has repaired damaged files, and nothing is lost. {} has the last finding. Check the disk, and \
             then delete {}",
            newest.display(),
            place.display()
        );
        alarms.raise(id, alarm(AlarmKind::Repaired, message));
    }
}

/// Whether evidence of this size may stay.
fn has_room_for(disk: &Disk, bytes: u64) -> bool {
    disk.free_space.holds(bytes.saturating_mul(TIMES_FREE))
}

fn begin_evidence(home: &dyn Home, note: &str) -> io::Result<Option<String>> {
    let (folders, now) = (home.evidence()?.unwrap_or_default(), SystemTime::now());
    let yesterday = folder_name(now - rules::PAUSE, &[]);
    if folders.iter().filter(|folder| **folder > yesterday).count() >= FOLDERS_A_DAY_MAX {
        return Ok(None);
    }
    let folder = folder_name(now, &folders);
    home.begin_evidence(&folder, note).map(|()| Some(folder))
}
