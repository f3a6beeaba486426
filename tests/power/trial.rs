//! Runs a trial. A trial records one *life* of a disk, in which the disk is opened and runs a
//! workload that is generated from a seed. It then builds images that power cuts during that life
//! could leave, and checks each image.

use std::{
    cell::RefCell,
    fmt, fs,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::Once,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use ringfence_raft::engine::disk::create;

use crate::{
    checked::{Verdict, verdict},
    former::DATABASE_SEGMENT_BYTES,
    image::{Disk, Kind, Names, Writes},
    promise::{Promise, Step},
    recording::{Note, Op, Record, Recording, Tree},
    work::{self, DATA, Life, Load, Worker},
};

/// The number of workload steps in a second life, which continues from an image.
const SECOND_STEPS: usize = 6;
/// The number of power cuts that are tried in each second life.
const SECOND_CUTS: usize = 3;
/// Every fourth image is used for a second life.
const SECOND_EVERY: usize = 4;

/// The parameters of a trial.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// The seed of all random choices.
    pub seed: u64,
    /// The kind of entries.
    pub load: Load,
    /// Start with an empty database that has the small segments of former versions.
    pub small_segments: bool,
    /// The number of power cuts in the first life. Every fourth cut leads to a second life, in
    /// which three more cuts are tried.
    pub cuts: usize,
    /// Try only the cut with this number.
    pub only: Option<usize>,
}

impl Plan {
    /// Derives the plan from a seed. Consecutive seeds cycle through the four loads, and the
    /// segment size alternates every four seeds.
    pub fn new(seed: u64, cuts: usize, only: Option<usize>) -> Self {
        let load = [Load::Mixed, Load::Bulk, Load::Large, Load::Small][(seed % 4) as usize];
        Self { seed, load, small_segments: seed / 4 % 2 == 1, cuts, only }
    }
}

/// A power cut after which the image failed its check.
#[derive(Clone, Debug)]
pub struct Loss {
    /// Describes the run: its seed and its workload.
    pub life: String,
    /// The arguments for `scripts/power-cuts` that reproduce the failure.
    pub again: String,
    /// The cut's number within the trial.
    pub cut: usize,
    /// Describes when the power was cut: the operation's position, and the step in progress.
    pub place: String,
    /// Describes the second power cut, if the failure came after one.
    pub second: Option<String>,
    /// Describes the failure.
    pub what: String,
}

impl Loss {
    fn of(plan: Plan, cut: usize, place: String, second: Option<String>, what: String) -> Self {
        let Plan { seed, load, .. } = plan;
        let (life, again) = (format!("seed {seed}, load {load:?}"), format!("--seed {seed} --cut {cut}"));
        Self { life, again, cut, place, second, what }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}, cut {}: {}", self.life, self.cut, self.what)?;
        write!(f, "  the power was cut {}", self.place)?;
        if let Some(second) = &self.second {
            write!(f, "\n  and in the life after that {second}")?;
        }
        write!(f, "\n  again: scripts/power-cuts {}", self.again)
    }
}

/// The result of a trial.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The number of images that were opened.
    pub images: usize,
    /// The images that failed their check.
    pub losses: Vec<Loss>,
}

/// Runs a trial.
///
/// # Errors
/// If the workload itself fails, before any power is cut. Also if the recording missed a system
/// call, and so doesn't match the real files.
pub fn run(plan: Plan) -> Result<Outcome> {
    keep_quiet_in_trials();
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    let scratch = scratch()?;
    let root = scratch.path().join("first");
    fs::create_dir(&root)?;
    let (record, life) = runtime.block_on(first_life(&root, plan))?;
    fs::remove_dir_all(&root)?;
    let cuts = Cuts::of(&record);
    let mut chosen: Vec<(usize, usize)> =
        (0..plan.cuts).map(|number| (cuts.draw(&mut generator(plan.seed, number)), number)).collect();
    chosen.sort_unstable();
    let mut disk = Disk::new(&record);
    let mut outcome = Outcome::default();
    for (at, number) in chosen.into_iter().filter(|(_, number)| plan.only.is_none_or(|only| only == *number)) {
        let mut rng = generator(plan.seed, number);
        // Repeat the random draw that chose this cut's position, so that the image is built from
        // the random numbers that follow that draw.
        cuts.draw(&mut rng);
        disk.advance(at);
        let (begun, done) = cuts.notes(at);
        let (promise, doing) = if done == 0 { (Promise::default(), Some(&Step::Open)) } else { life.at(begun, done) };
        let cut = Cut { disk: &disk, at, of: record.ops.len(), promise, doing };
        let trial = Trial { plan, number, image: scratch.path().join("image") };
        trial.first(&runtime, &cut, &mut rng, &mut outcome);
    }
    Ok(outcome)
}

pub(crate) fn generator(seed: u64, number: usize) -> SmallRng {
    SmallRng::seed_from_u64(seed << 20 ^ number as u64 ^ 0x5eed)
}

/// Creates a temporary directory, in memory if possible. No real disk is needed, because the power
/// cuts are only simulated.
pub(crate) fn scratch() -> Result<tempfile::TempDir> {
    let memory = Path::new("/dev/shm");
    Ok(if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() }?)
}

thread_local! {
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
    static IN_TRIAL: RefCell<bool> = const { RefCell::new(false) };
}

/// Silences the messages of panics that a broken image causes. The trial reports those panics as
/// failures instead.
pub(crate) fn keep_quiet_in_trials() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if IN_TRIAL.with_borrow(|inside| *inside) {
                PANIC.set(Some(info.to_string().replace('\n', " ")));
            } else {
                usual(info);
            }
        }));
    });
}

async fn first_life(root: &Path, plan: Plan) -> Result<(Record, Life)> {
    let mut rng = SmallRng::seed_from_u64(plan.seed);
    let data = root.join(DATA);
    if plan.small_segments {
        fs::create_dir_all(&data)?;
        create(&data.join("log"), DATABASE_SEGMENT_BYTES)?;
        work::wait_for_close(&data)?;
    }
    let recording = Recording::begin(root)?;
    let (life, worker) = Life::live(root, &recording, plan.load, None, &mut rng, |found| {
        Promise::default().check(None, found, false).map_err(|what| anyhow!(what))
    })
    .await?;
    worker.close().await;
    work::wait_for_close(&data)?;
    let record = recording.end();
    let mut disk = Disk::new(&record);
    disk.advance(record.ops.len());
    let recorded = disk.image(Kind { names: Names::Kept, writes: Writes::Kept }, &mut rng);
    let there = Tree::read(root)?;
    ensure!(recorded.contents().keys().eq(there.contents().keys()), "a call was missed: there are other files");
    for ((path, recorded), there) in recorded.contents().into_iter().zip(there.contents().into_values()) {
        ensure!(recorded == there, "a call was missed: {} isn't what was recorded", path.display());
    }
    Ok((record, life))
}

/// The positions in a recording from which power cuts are chosen.
pub(crate) struct Cuts {
    /// The positions of the syncs that happen while the disk is being opened, and the position at
    /// which the opening ends.
    opening: Vec<usize>,
    begun: Vec<usize>,
    done: Vec<usize>,
    ops: usize,
}

impl Cuts {
    pub(crate) fn of(record: &Record) -> Self {
        let places = |wanted: Note| {
            let found =
                record.ops.iter().enumerate().filter(move |(_, op)| matches!(op, Op::Note(note) if *note == wanted));
            found.map(|(at, _)| at).collect()
        };
        let done: Vec<usize> = places(Note::Done);
        let opened = done.first().copied().unwrap_or(record.ops.len());
        let syncs = record.ops[..opened].iter().enumerate().filter(|(_, op)| matches!(op, Op::Synced { .. }));
        let opening = syncs.map(|(at, _)| at).chain([opened]).collect();
        Self { opening, begun: places(Note::Begun), done, ops: record.ops.len() }
    }

    /// Picks a random position for a cut: while the disk is being opened, right after an
    /// acknowledgement, within a step, or anywhere. Each of these kinds has a fixed probability. A
    /// uniform choice would be skewed, because a large step may take few operations, while opening
    /// takes many.
    pub(crate) fn draw(&self, rng: &mut SmallRng) -> usize {
        match rng.random_range(0..10) {
            0..2 => {
                let window = rng.random_range(0..self.opening.len());
                let from = window.checked_sub(1).map_or(0, |before| self.opening[before]);
                rng.random_range(from..=self.opening[window])
            }
            2..5 if !self.done.is_empty() => self.done[rng.random_range(0..self.done.len())] + 1,
            5..8 if !self.done.is_empty() => {
                let step = rng.random_range(0..self.done.len());
                rng.random_range(self.begun[step]..=self.done[step])
            }
            _ => rng.random_range(0..=self.ops),
        }
    }

    /// Returns how many steps had begun before position `at`, and how many were acknowledged.
    fn notes(&self, at: usize) -> (usize, usize) {
        (self.begun.partition_point(|place| *place < at), self.done.partition_point(|place| *place < at))
    }
}

/// Returns the position at which sled has created the file for its own snapshot, but not yet
/// written to it. A random cut seldom hits that position.
fn half_written_snapshot(record: &Record) -> Option<usize> {
    let is_it = |op: &Op| matches!(op, Op::Made { name, .. } if name.to_string_lossy().ends_with(".generating"));
    record.ops.iter().position(is_it).map(|at| at + 1)
}

/// A moment at which the power is cut.
struct Cut<'a> {
    disk: &'a Disk<'a>,
    at: usize,
    of: usize,
    promise: Promise,
    doing: Option<&'a Step>,
}

impl Cut<'_> {
    fn place(&self, kind: Kind, torn: bool) -> String {
        let doing = self.doing.map_or("nothing".to_owned(), work::brief);
        let torn = if torn { ", and the newest snapshot is torn" } else { "" };
        format!("after operation {} of {}, doing: {doing}; the image has {kind}{torn}", self.at, self.of)
    }
}

/// The test of one power cut in a plan.
struct Trial {
    plan: Plan,
    number: usize,
    image: PathBuf,
}

impl Trial {
    fn loss(&self, place: String, second: Option<String>, what: String) -> Loss {
        Loss::of(self.plan, self.number, place, second, what)
    }

    /// Writes the image for a cut. Returns the image's kind, and whether the newest snapshot was
    /// damaged on purpose.
    fn make(&self, cut: &Cut<'_>, may_tear: bool, rng: &mut SmallRng) -> Result<(Kind, bool)> {
        let kind = Kind::draw(rng);
        let mut tree = cut.disk.image(kind, rng);
        let tear = rng.random_range(0..8) == 0 && may_tear && !matches!(cut.doing, Some(Step::Snapshot(_)));
        let torn = tear && cut.promise.snapshots.len() > 1 && tear_snapshot(&mut tree, rng);
        if self.image.exists() {
            fs::remove_dir_all(&self.image)?;
        }
        fs::create_dir(&self.image)?;
        tree.write(&self.image)?;
        Ok((kind, torn))
    }

    fn first(&self, runtime: &tokio::runtime::Runtime, cut: &Cut<'_>, rng: &mut SmallRng, outcome: &mut Outcome) {
        let made = self.make(cut, true, rng);
        let (kind, torn) = match made {
            Ok(made) => made,
            Err(error) => {
                outcome.losses.push(self.loss(String::new(), None, format!("the image can't be made: {error}")));
                return;
            }
        };
        outcome.images += 1;
        let place = cut.place(kind, torn);
        if !self.number.is_multiple_of(SECOND_EVERY) {
            if let Err(what) = caught(|| runtime.block_on(self.opened(cut, torn))) {
                outcome.losses.push(self.loss(place, None, what));
            }
            return;
        }
        let lived = caught(|| runtime.block_on(self.second_life(cut, torn, rng)));
        let (record, life) = match lived {
            Ok(lived) => lived,
            Err(what) => {
                outcome.losses.push(self.loss(place, None, what));
                return;
            }
        };
        let cuts = Cuts::of(&record);
        let mut chosen: Vec<usize> = (0..SECOND_CUTS).map(|_| cuts.draw(rng)).collect();
        chosen.sort_unstable();
        chosen.extend(half_written_snapshot(&record));
        for at in chosen {
            let mut disk = Disk::new(&record);
            disk.advance(at);
            let (begun, done) = cuts.notes(at);
            // If the second cut comes before the disk has been fully opened, nothing has read the
            // first cut's image yet, so nothing new was acknowledged. The expectations for the
            // first cut then still apply.
            let (promise, doing) = if done == 0 { (cut.promise.clone(), cut.doing) } else { life.at(begun, done) };
            let second = Cut { disk: &disk, at, of: record.ops.len(), promise, doing };
            let checked = self.make(&second, false, rng).map_err(|error| error.to_string()).and_then(|(kind, _)| {
                outcome.images += 1;
                let torn = torn && done == 0;
                caught(|| runtime.block_on(self.opened(&second, torn)))
                    .map_err(|what| format!("{what}\u{0}{}", second.place(kind, false)))
            });
            if let Err(what) = checked {
                let (what, second) = what.split_once('\u{0}').unwrap_or((&what, ""));
                outcome.losses.push(self.loss(place.clone(), Some(second.to_owned()), what.to_owned()));
            }
        }
    }

    /// Opens an image, checks it, and records a further workload on it.
    async fn second_life(&self, cut: &Cut<'_>, torn: bool, rng: &mut SmallRng) -> Result<(Record, Life)> {
        let recording = Recording::begin(&self.image)?;
        let check = |found: &_| cut.promise.check(cut.doing, found, torn).map_err(|what| anyhow!(what));
        let (life, worker) = Life::live(&self.image, &recording, Load::Mixed, Some(SECOND_STEPS), rng, check).await?;
        let record = recording.end();
        worker.close().await;
        Ok((record, life))
    }

    /// Opens the image, and compares its contents with what was acknowledged.
    async fn opened(&self, cut: &Cut<'_>, torn: bool) -> Result<()> {
        if matches!(cut.doing, Some(Step::Open))
            && let Verdict::Damaged(what) = verdict(&self.image)?
        {
            bail!("the check reports damage after an interrupted first start: {what}");
        }
        let mut worker = Worker::open(&self.image)?;
        let found = worker.read_back().await?;
        worker.close().await;
        cut.promise.check(cut.doing, &found, torn).map_err(|what| anyhow!(what))
    }
}

/// Runs `attempt`, and converts an error or a panic into a description of the failure.
pub(crate) fn caught<T>(attempt: impl FnOnce() -> Result<T>) -> Result<T, String> {
    IN_TRIAL.set(true);
    let result = catch_unwind(AssertUnwindSafe(attempt));
    IN_TRIAL.set(false);
    match result {
        Ok(result) => result.map_err(|error| format!("{error:#}")),
        Err(_) => Err(format!("it panicked: {}", PANIC.take().unwrap_or_default())),
    }
}

/// Damages one sector of the newest snapshot, as if the disk had lied about a sync. Returns false
/// if there are fewer than two snapshots.
fn tear_snapshot(tree: &mut Tree, rng: &mut SmallRng) -> bool {
    let snapshots = Path::new(DATA).join("snapshots");
    let mut node = crate::recording::ROOT;
    for part in &snapshots {
        match tree.directories.get(&node).and_then(|names| names.get(part)) {
            Some((child, true)) => node = *child,
            _ => return false,
        }
    }
    let names = tree.directories.get(&node).into_iter().flatten();
    let files: Vec<_> = names.filter(|(name, _)| name.to_string_lossy().ends_with(".snapshot")).collect();
    let (Some((_, (newest, _))), true) = (files.last(), files.len() > 1) else { return false };
    let Some(file) = tree.files.get_mut(newest).filter(|file| !file.is_empty()) else { return false };
    let begin = rng.random_range(0..file.len()) / 512 * 512;
    let end = file.len().min(begin + 512);
    file[begin..end].fill(0);
    true
}

/// Runs a trial like [`run`], but counts a failure of the workload as a loss, because a broken rule
/// may make the workload fail.
///
/// # Errors
/// Only if [`run`] finds that the recording missed a system call.
pub fn run_broken(plan: Plan) -> Result<Outcome> {
    match run(plan) {
        Err(error) if error.to_string().starts_with("a call was missed") => bail!(error),
        Err(error) => {
            let what = format!("the run failed before any power cut: {error:#}");
            let loss = Loss::of(plan, 0, String::new(), None, what);
            Ok(Outcome { images: 0, losses: vec![loss] })
        }
        done => done.context("a trial"),
    }
}
