//! Cuts the power during a restore, or during the first start after it. What a server must find
//! depends on the time of the cut:
//!
//! - Before the restore's marker file is durable, the disk must look unchanged, because the restore
//!   writes nothing else until then.
//! - After that, the server must refuse to start, and report an interrupted restore.
//! - Once the restore has reported success, the server must find the whole backup.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use openraft::{RaftLogReader, storage::RaftLogStorage};
use rand::rngs::SmallRng;
use ringfence_codec::backup;
use ringfence_consensus::Member;
use ringfence_core::{Command, Entry, levels::LEVEL_NEWEST, query::Stats};
use ringfence_raft::{
    DataPlace, Failure, NodeSettings, StartError,
    disk::{self, Disk as OpenDisk},
    restore::{self, Founding},
};

use crate::{
    checked::{Verdict, verdict},
    image::{Disk, Kind},
    recording::{Note, Op, Record, Recording},
    trial::{Cuts, Loss, Outcome, caught, generator, keep_quiet_in_trials, scratch},
    work::{CLUSTER, DATA, NODE},
};

const BACKUP: &[u8] = include_bytes!("../data/released/628441e/cluster.backup");
const REVISION_JUMP: u64 = 1_000_000;
const LOCK_WAIT: std::time::Duration = std::time::Duration::from_secs(90);

/// The state of the data directory when the restore began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Before {
    /// Neither the directory nor its parent existed.
    Missing,
    /// The directory had just been created, and wasn't synced yet.
    JustMade,
    /// The directory existed, and was empty.
    Empty,
    /// The directory was the root of a new file system.
    NewVolume,
}

impl Before {
    fn of(seed: u64) -> Self {
        [Self::Missing, Self::JustMade, Self::Empty, Self::NewVolume][usize::try_from(seed % 4).unwrap_or(0)]
    }
}

/// The state in which a starting server finds an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Found {
    /// An empty directory, as on a first start.
    Nothing,
    /// An interrupted restore.
    CutOff,
    /// The whole backup.
    All,
}

/// Restores a backup and opens the result as a server does. Tests `cuts` power cuts at random
/// points during those two steps.
///
/// # Errors
/// If the restore itself fails, before any power is cut.
pub fn run(seed: u64, cuts: usize, only: Option<usize>) -> Result<Outcome> {
    keep_quiet_in_trials();
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    let scratch = scratch()?;
    let backup = scratch.path().join("backup");
    fs::write(&backup, BACKUP)?;
    let root = scratch.path().join("first");
    fs::create_dir(&root)?;
    let record = runtime.block_on(restored(&root, &backup, Before::of(seed)))?;
    fs::remove_dir_all(&root)?;
    let moments = Moments::of(&record);
    let places = Cuts::of(&record);
    let mut chosen: Vec<(usize, usize)> =
        (0..cuts).map(|number| (places.draw(&mut generator(seed, number)), number)).collect();
    chosen.sort_unstable();
    let mut disk = Disk::new(&record);
    let mut outcome = Outcome::default();
    for (at, number) in chosen.into_iter().filter(|(_, number)| only.is_none_or(|only| only == *number)) {
        let mut rng = generator(seed, number);
        places.draw(&mut rng);
        disk.advance(at);
        outcome.images += 1;
        let kind = Kind::draw(&mut rng);
        let image = scratch.path().join("image");
        let tried = caught(|| runtime.block_on(tried(&disk, kind, &mut rng, &image, &moments, at)));
        if let Err(what) = tried {
            outcome.losses.push(Loss {
                life: format!("seed {seed}, a restore into a directory that was {:?}", Before::of(seed)),
                again: format!("--restore --seed {seed} --cut {number}"),
                cut: number,
                place: format!(
                    "after operation {at} of {}, {}; the image has {kind}",
                    record.ops.len(),
                    moments.doing(at)
                ),
                second: None,
                what,
            });
        }
    }
    Ok(outcome)
}

/// Records a restore, and then a server opening the restored directory.
async fn restored(root: &Path, backup: &Path, before: Before) -> Result<Record> {
    let data = root.join(DATA);
    match before {
        Before::Missing | Before::JustMade => {}
        Before::Empty => fs::create_dir_all(&data)?,
        Before::NewVolume => fs::create_dir_all(data.join("lost+found"))?,
    }
    let recording = Recording::begin(root)?;
    if before == Before::JustMade {
        fs::create_dir_all(&data)?;
    }
    let founder = Member { id: NODE, client_address: "a:1".to_owned(), peer_address: "a:2".to_owned(), voter: true };
    let founding = Founding {
        cluster: CLUSTER,
        cluster_name: "new".to_owned(),
        founder,
        others: Vec::new(),
        revision_jump: Some(REVISION_JUMP),
        lock_wait: Some(LOCK_WAIT),
        skips_missing: false,
    };
    recording.note(Note::Begun);
    restore::restore(backup, &data, &founding)?;
    recording.note(Note::Done);
    ensure!(found(root).await? == Found::All, "the restore is incomplete even without a power cut");
    Ok(recording.end())
}

/// The positions in the recording at which the acceptable outcomes change.
struct Moments {
    /// The position of the first operation that goes beyond creating and syncing the directory and
    /// the restore's marker file.
    marked: usize,
    /// The position at which the restore reported success.
    done: usize,
}

impl Moments {
    fn of(record: &Record) -> Self {
        let place = |wanted: &dyn Fn(&Op) -> bool| record.ops.iter().position(wanted).unwrap_or(record.ops.len());
        let begun = place(&|op| matches!(op, Op::Note(Note::Begun)));
        let more = |op: &Op| match op {
            Op::Made { name, is_directory, .. } => !is_directory && name != "restoring",
            Op::Synced { .. } | Op::Note(_) => false,
            _ => true,
        };
        let marked = record.ops[begun..].iter().position(more).map_or(record.ops.len(), |at| begun + at);
        Self { marked, done: place(&|op| matches!(op, Op::Note(Note::Done))) }
    }

    fn doing(&self, at: usize) -> &'static str {
        match at {
            at if at > self.done => "after the restore",
            at if at > self.marked => "during the restore",
            _ => "before the restore had done anything",
        }
    }

    fn check(&self, at: usize, found: Found) -> Result<()> {
        match found {
            Found::Nothing if at > self.marked => bail!("an empty server starts"),
            Found::CutOff if at > self.done => bail!("the restore had finished, but is reported as cut off"),
            Found::All if at <= self.marked => bail!("the whole backup is there before the restore wrote anything"),
            _ => Ok(()),
        }
    }
}

async fn tried(
    disk: &Disk<'_>,
    kind: Kind,
    rng: &mut SmallRng,
    image: &PathBuf,
    moments: &Moments,
    at: usize,
) -> Result<()> {
    if image.exists() {
        fs::remove_dir_all(image)?;
    }
    fs::create_dir(image)?;
    disk.image(kind, rng).write(image)?;
    let said = verdict(image)?;
    let found = found(image).await?;
    moments.check(at, found)?;
    match (found, &said) {
        (Found::Nothing, Verdict::Nothing | Verdict::Sound) | (Found::All, Verdict::Sound) => Ok(()),
        (Found::CutOff, Verdict::Damaged(what)) if what.contains("cut off") => Ok(()),
        _ => bail!("a server finds {found:?}, and a check says {said:?}"),
    }
}

/// Opens an image's data directory as a server does, and classifies the result.
async fn found(image: &Path) -> Result<Found> {
    let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let settings = NodeSettings::new(CLUSTER, NODE, listen, DataPlace::Directory(image.join(DATA)));
    let mut open = match disk::open(&settings, Arc::new(Failure::default()), &Default::default()) {
        Ok(open) => open,
        Err(StartError::HalfRestored { .. }) => return Ok(Found::CutOff),
        Err(error) => return Err(error.into()),
    };
    let inspected = inspect(&mut open).await;
    open.log.close().await;
    inspected
}

async fn inspect(open: &mut OpenDisk) -> Result<Found> {
    let log = open.log.get_log_state().await?;
    let vote = open.log.read_vote().await?;
    let Some((meta, file)) = open.snapshots.current() else {
        ensure!(log.last_log_id.is_none() && vote.is_none(), "there is a log, and no snapshot");
        return Ok(Found::Nothing);
    };
    ensure!(log.last_purged_log_id == meta.last_log_id, "the log doesn't begin where the snapshot ends");
    ensure!(vote.is_some_and(|vote| vote.committed), "the vote of the founder is missing");
    let hash = |state: &ringfence_core::State| {
        state.read(&Stats).map(|stats| stats.hash).map_err(|refusal| anyhow!("{refusal}"))
    };
    let (_, state) = open.snapshots.read(&file)?;
    let saved = backup::read(BACKUP)?.1;
    let holder_ttl_ms = saved.holder_ttl_ms();
    let mut expected = saved.restored_from_backup(REVISION_JUMP).context("the jump")?;
    expected.apply(&Entry { requests: vec![Command::RaiseLevel { level: LEVEL_NEWEST }.into()], ..Entry::default() });
    expected.await_unknown_holders(holder_ttl_ms, LOCK_WAIT.as_millis() as u64);
    ensure!(hash(&state)? == hash(&expected)?, "the state isn't that of the backup");
    Ok(Found::All)
}
