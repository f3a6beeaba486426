use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::FileExt,
    panic::{catch_unwind, resume_unwind},
    path::Path,
};

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use tempfile::TempDir;

use super::{DiskEngine, create};
use crate::storage::{
    backends::{
        Flaw, Kept, LogEngine, Mark, ReadLog, Write, candidate::Candidate, reader::salvage::Salvaged, recovery,
    },
    held::Held,
    pace::Pace,
    paths::Paths,
};
use crate::tests::fixtures::{contents, copy_directory, scratch};

#[path = "replacement_tests.rs"]
mod replacement;

/// The smallest segment size that any release used. Small segments make sled reuse the space in its
/// file sooner.
const SEGMENT_BYTES: usize = 512 << 10;

fn record(index: u64, bytes: usize) -> Bytes {
    (0..251).map(|at| (at * 31 + index) as u8).collect::<Vec<u8>>().repeat(bytes / 251 + 1)[..bytes].to_vec().into()
}

fn append(index: u64, bytes: usize) -> Write {
    Write::Append { index, record: record(index, bytes) }
}

fn open(directory: &Path) -> io::Result<DiskEngine> {
    DiskEngine::open(&directory.join("log"))
}

fn with_small_segments() -> (TempDir, DiskEngine) {
    let directory = scratch();
    create(&directory.path().join("log"), SEGMENT_BYTES).unwrap();
    let engine = open(directory.path()).unwrap();
    (directory, engine)
}

fn sync(engine: &DiskEngine, writes: &[Write]) {
    engine.write(writes).unwrap();
    engine.sync().unwrap();
}

fn records(engine: &DiskEngine) -> Vec<(u64, Bytes)> {
    engine.read(0..u64::MAX, usize::MAX).unwrap()
}

/// Copies the directory in its current state, which is what a `kill -9` would leave behind.
fn crashed(directory: &Path) -> TempDir {
    let copied = scratch();
    copy_directory(directory, copied.path());
    copied
}

/// Asserts that opening the log fails with an error that names this file, and that repeated
/// attempts fail in the same way.
fn assert_refused(directory: &Path, file: &str, words: &str) {
    for _ in 0..3 {
        let flaw = Flaw::of(&open(directory).err().unwrap(), Path::new("unnamed")).unwrap();
        assert!(flaw.file == directory.join(file) && flaw.what.contains(words), "{flaw}");
    }
}

#[test]
fn synced_writes_survive_two_crashes_and_need_no_tail() {
    let directory = scratch();
    let engine = open(directory.path()).unwrap();
    sync(&engine, &[append(1, 100), append(2, 20_000), Write::Mark { mark: Mark::Vote, value: record(0, 9) }]);
    sync(&engine, &[Write::Truncate { from: 2 }, append(2, 50), append(3, 60)]);
    engine.write(&[append(4, 10)]).unwrap();
    let first = crashed(directory.path());
    let reopened = open(first.path()).unwrap();
    let second = crashed(first.path());
    for engine in [reopened, open(second.path()).unwrap()] {
        assert_eq!(records(&engine), [(1, record(1, 100)), (2, record(2, 50)), (3, record(3, 60))]);
        assert_eq!(engine.mark(Mark::Vote).unwrap(), Some(record(0, 9)));
    }
    assert!(!directory.path().join("log.tail").exists());
}

/// The engine must not close the database during a panic: sled might panic again while it closes,
/// which would abort the process.
#[test]
fn a_panic_leaves_the_disk_as_it_is() {
    let directory = scratch();
    let panicked = catch_unwind(|| {
        let engine = open(directory.path()).unwrap();
        sync(&engine, &[append(1, 100)]);
        resume_unwind(Box::new(()));
    });
    assert!(panicked.is_err());
    assert_eq!(records(&open(crashed(directory.path()).path()).unwrap()), [(1, record(1, 100))]);
}

/// The contents that a log must have.
#[derive(Default)]
struct Model {
    records: BTreeMap<u64, Bytes>,
    mark: Option<Bytes>,
    next: u64,
}

impl Model {
    fn step(&mut self, rng: &mut SmallRng) -> Vec<Write> {
        let first = self.records.first_key_value().map_or(self.next, |(first, _)| *first);
        match rng.random_range(0..20) {
            0 => {
                self.next = rng.random_range(first..=self.next);
                self.records.split_off(&self.next);
                vec![Write::Truncate { from: self.next }]
            }
            1 => {
                let end = rng.random_range(first..=self.next);
                self.records = self.records.split_off(&end);
                vec![Write::Remove { indexes: first..end }]
            }
            2 if self.records.is_empty() => {
                self.next += rng.random_range(0..9);
                vec![]
            }
            3..=7 => vec![Write::Mark {
                mark: Mark::Vote,
                value: self.mark.insert(record(rng.random::<u8>().into(), 30)).clone(),
            }],
            _ => {
                let (count, bytes) =
                    [(1, 10), (60, 300), (3, 3_000), (2, 40_000), (1, 150_000)][rng.random_range(0..5)];
                let indexes = self.next..self.next + count;
                self.next = indexes.end;
                let appended = indexes.map(|index| {
                    let record = record(index + rng.random_range(0..200), bytes);
                    self.records.insert(index, record.clone());
                    Write::Append { index, record }
                });
                appended.collect()
            }
        }
    }

    fn check(&self, engine: &DiskEngine) {
        let expected: Vec<_> = self.records.iter().map(|(index, record)| (*index, record.clone())).collect();
        assert!(records(engine) == expected);
        let bounds = expected.first().zip(expected.last()).map(|((first, _), (last, _))| (*first, *last));
        assert_eq!(engine.bounds().unwrap(), bounds);
        assert_eq!(engine.mark(Mark::Vote).unwrap(), self.mark);
    }
}

/// Drops the engine and waits until sled's threads have released the database, so that a copy of
/// the directory is consistent.
fn close(directory: &Path, engine: DiskEngine) {
    drop(engine);
    fs::File::open(directory.join("log/db")).unwrap().lock().unwrap();
}

#[test]
fn random_writes_match_a_model_across_restarts() {
    for seed in 0..4 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let (directory, mut engine) = with_small_segments();
        let mut model = Model::default();
        for _ in 0..200 {
            let writes: Vec<Write> = (0..rng.random_range(1..3)).flat_map(|_| model.step(&mut rng)).collect();
            sync(&engine, &writes);
            if rng.random_range(0..20) == 0 {
                drop(engine);
                engine = open(directory.path()).unwrap();
                model.check(&engine);
            }
            if rng.random_range(0..20) == 0 {
                engine.check(&Pace::full()).unwrap();
            }
        }
        model.check(&engine);
    }
}

#[test]
fn a_damaged_byte_is_harmless_or_refused_without_a_change() {
    let mut rng = SmallRng::seed_from_u64(1);
    let (directory, engine) = with_small_segments();
    let mut model = Model::default();
    while engine.disk_bytes() < 5 * SEGMENT_BYTES as u64 {
        sync(&engine, &model.step(&mut rng));
    }
    close(directory.path(), engine);
    let bytes = fs::read(directory.path().join("log/db")).unwrap();
    let mut noticed = 0;
    // Damage each segment's header, and several places inside each segment.
    for at in (0..bytes.len()).step_by(SEGMENT_BYTES / 8).chain([bytes.len() - 1]) {
        let (copy, mut damaged) = (crashed(directory.path()), bytes.clone());
        damaged[at] ^= 1;
        fs::write(copy.path().join("log/db"), damaged).unwrap();
        let before = contents(copy.path());
        match open(copy.path()) {
            Ok(engine) => {
                model.check(&engine);
                continue;
            }
            Err(error) => assert!(Flaw::of(&error, copy.path()).is_some(), "byte {at}: {error}"),
        }
        // Without room for a copy, only our own reader stands between sled and the file.
        assert!(recovery::in_place(&Held::open(copy.path()).unwrap()).is_err(), "byte {at}");
        assert!(contents(copy.path()) == before, "byte {at}: a refusal has changed the files");
        noticed += 1;
    }
    assert!(noticed > 10, "{noticed}");
}

#[test]
fn a_database_that_lost_its_end_or_was_rolled_back_is_refused() {
    let directory = scratch();
    let engine = open(directory.path()).unwrap();
    sync(&engine, &[append(1, 10)]);
    let early = crashed(directory.path());
    sync(&engine, &[append(2, 10), append(3, 100)]);
    let bytes = fs::read(directory.path().join("log/db")).unwrap();
    let last = bytes.windows(100).position(|found| found == record(3, 100)).unwrap();

    // Truncate the file so that the batch's number survives but the batch's last record is lost.
    let cut = crashed(directory.path());
    fs::write(cut.path().join("log/db"), &bytes[..last]).unwrap();
    assert_refused(cut.path(), "log/db", "its contents differ");

    fs::copy(directory.path().join("log.synced"), early.path().join("log.synced")).unwrap();
    assert_refused(early.path(), "log/db", "an older copy");
}

#[test]
fn a_missing_or_foreign_file_is_refused() {
    let (directory, other) = (scratch(), scratch());
    for place in [&directory, &other] {
        let engine = open(place.path()).unwrap();
        sync(&engine, &[append(1, 10)]);
        close(place.path(), engine);
    }
    for file in ["log/db", "log.synced"] {
        let copy = crashed(directory.path());
        fs::remove_file(copy.path().join(file)).unwrap();
        assert_refused(copy.path(), file, "missing");
    }
    fs::copy(other.path().join("log.synced"), directory.path().join("log.synced")).unwrap();
    assert_refused(directory.path(), "log.synced", "doesn't belong");
}

#[test]
fn a_running_engine_notices_that_a_file_is_deleted_replaced_or_overwritten() {
    let other = scratch();
    sync(&open(other.path()).unwrap(), &[append(1, 10)]);
    let delete: fn(&Path, &Path) = |file, _| fs::remove_file(file).unwrap();
    let empty: fn(&Path, &Path) = |file, _| fs::write(file, "").unwrap();
    let overwrite: fn(&Path, &Path) = |file, other| fs::write(file, fs::read(other).unwrap()).unwrap();
    let replace: fn(&Path, &Path) = |file, other| {
        fs::remove_file(file).unwrap();
        fs::copy(other, file).unwrap();
    };
    let all = [delete, empty, replace, overwrite];
    for (name, changes) in [("log.synced", &all[..]), ("log/db", &all[..3])] {
        for change in changes {
            let directory = scratch();
            let engine = open(directory.path()).unwrap();
            sync(&engine, &[append(1, 10)]);
            engine.verify().unwrap();
            change(&directory.path().join(name), &other.path().join(name));
            if name == "log/db" {
                // Write again, so that the emptied file grows and its length doesn't reveal the
                // damage.
                sync(&engine, &[append(2, 10)]);
            }
            assert_eq!(engine.verify().unwrap_err().file, directory.path().join(name));
        }
    }
}

#[test]
fn shrinking_frees_the_purged_records_and_a_start_finishes_an_older_swap() {
    let (directory, engine) = with_small_segments();
    sync(&engine, &[Write::Mark { mark: Mark::Vote, value: "vote".into() }]);
    let mut next = 0;
    while engine.disk_bytes() < 12 << 20 {
        sync(&engine, &[append(next, 100_000)]);
        next += 1;
    }
    let (before, all) = (crashed(directory.path()), records(&engine));
    let kept = &all[all.len() - 2..];
    engine.shrink(next - 2, 1 << 20).unwrap();
    assert!(records(&engine) == all, "there is no room for the copy");
    engine.shrink(next - 10, u64::MAX).unwrap();
    assert!(records(&engine) == all, "the copy might not halve the file");
    engine.shrink(next - 2, u64::MAX).unwrap();
    assert!(engine.disk_bytes() <= 4 << 20 && records(&engine) == kept, "{}", engine.disk_bytes());
    assert_eq!(engine.verify(), Ok(()));

    // Version 0.8 has crashed before, between and after its two renames. The marker is from before
    // them. `tests/power` cuts today's replacement at each step.
    for (renames, expected) in [(0, &all[..]), (1, kept), (2, kept)] {
        let (image, after) = (crashed(before.path()), crashed(directory.path()));
        let [log, copy, old] = ["log", "log.new", "log.old"].map(|name| image.path().join(name));
        fs::rename(after.path().join("log"), &copy).unwrap();
        [(&log, &old), (&copy, &log)].iter().take(renames).for_each(|(from, to)| fs::rename(from, to).unwrap());
        let reopened = open(image.path()).unwrap();
        assert!(records(&reopened) == expected && !copy.exists() && !old.exists());
        assert_eq!(reopened.mark(Mark::Vote).unwrap().unwrap(), "vote");
    }
    sync(&engine, &[append(next, 10)]);
    assert_eq!(open(crashed(directory.path()).path()).unwrap().bounds().unwrap(), Some((next - 2, next)));
}

#[test]
fn a_copy_whose_segments_date_from_different_moments_is_salvaged() {
    let (directory, engine) = with_small_segments();
    let size = |index: u64| [30, 300, 3000, 9000][index as usize % 4];
    let write = |indexes: std::ops::Range<u64>| indexes.for_each(|index| sync(&engine, &[append(index, size(index))]));
    write(0..400);
    // After a purge, sled writes into the middle of its file.
    sync(&engine, &[Write::Remove { indexes: 0..300 }]);
    write(400..500);
    let batches = |directory: &Path| Salvaged::read(&Paths::new(directory)).unwrap().batches();
    let is_torn = |directory: &Path| batches(directory).map(|(found, marked)| found != marked);
    assert_eq!(is_torn(directory.path()), Some(false));
    let mut torn = Vec::new();
    for segment in 0..engine.disk_bytes().div_ceil(SEGMENT_BYTES as u64) {
        let file = fs::read(directory.path().join("log/db")).unwrap();
        torn.extend(file.chunks(SEGMENT_BYTES).nth(segment as usize).unwrap_or_default());
        write(500 + segment * 3..503 + segment * 3);
    }
    let copy = crashed(directory.path());
    fs::write(copy.path().join("log/db"), torn).unwrap();
    assert_eq!(is_torn(copy.path()), Some(true));
    let salvaged = Salvaged::read(&Paths::new(copy.path())).unwrap();
    for index in 300..500 {
        assert!(salvaged.record(index) == Some(record(index, size(index))), "{index}");
    }
}

fn flip(file: &Path, at: usize) {
    let (file, mut byte) = (fs::File::options().read(true).write(true).open(file).unwrap(), [0]);
    file.read_exact_at(&mut byte, at as u64).unwrap();
    file.write_all_at(&[byte[0] ^ 1], at as u64).unwrap();
}

fn position(file: &Path, bytes: &[u8]) -> usize {
    fs::read(file).unwrap().windows(bytes.len()).position(|found| found == bytes).unwrap()
}

#[test]
fn a_log_that_isnt_accepted_keeps_every_byte() {
    let (directory, engine) = with_small_segments();
    sync(&engine, &[append(1, 100)]);
    // sled's recovery would erase this torn write.
    sync(&engine, &[append(2, 100)]);
    let torn = crashed(directory.path());
    flip(&torn.path().join("log/db"), position(&torn.path().join("log/db"), &record(2, 100)) + 200);
    let before = contents(torn.path());
    drop(Candidate::open(&Held::open(torn.path()).unwrap()));
    assert!(contents(torn.path()) == before);
}

/// The marker lags after a power cut, and after a kill in the middle of a batch.
#[test]
fn damage_before_the_markers_batch_is_refused_although_later_batches_follow() {
    let (directory, engine) = with_small_segments();
    let vote = record(77, 64);
    let mut next = 0;
    let mut fill = |bytes: usize| {
        while engine.log.lock().position < bytes as u64 {
            sync(&engine, &[append(next, 3000)]);
            next += 1;
        }
    };
    fill(SEGMENT_BYTES - 100_000);
    sync(&engine, &[Write::Mark { mark: Mark::Vote, value: vote.clone() }]);
    let marker = fs::read(directory.path().join("log.synced")).unwrap();
    fill(SEGMENT_BYTES + 50_000);
    let copy = crashed(directory.path());
    fs::write(copy.path().join("log.synced"), marker).unwrap();
    assert_eq!(open(crashed(copy.path()).path()).unwrap().mark(Mark::Vote).unwrap(), Some(vote.clone()));
    flip(&copy.path().join("log/db"), position(&copy.path().join("log/db"), &vote));
    assert_refused(copy.path(), "log/db", "damaged");
}

#[test]
fn a_check_finds_each_harm_and_a_rewrite_mends_it() {
    type Harm = fn(&Path);
    let flip_middle: Harm = |file| flip(file, fs::metadata(file).unwrap().len() as usize / 2);
    let delete: Harm = |file| fs::remove_file(file).unwrap();
    let cut: Harm = |file| {
        let file = fs::File::options().write(true).open(file).unwrap();
        file.set_len((file.metadata().unwrap().len() / 2).min(SEGMENT_BYTES as u64)).unwrap();
    };
    for (name, harm) in ["log/db", "log/conf", "log.synced"]
        .into_iter()
        .flat_map(|name| [flip_middle, delete, cut].map(|harm| (name, harm)))
    {
        let (directory, engine) = with_small_segments();
        (0..200).for_each(|index| sync(&engine, &[append(index, 3000)]));
        sync(&engine, &[Write::Mark { mark: Mark::Vote, value: "vote".into() }]);
        engine.check(&Pace::full()).unwrap();
        let (file, evidence) = (directory.path().join(name), directory.path().join(".damaged/finding"));
        harm(&file);
        let damaged = fs::read(&file).ok();
        assert_eq!(Flaw::of(&engine.check(&Pace::full()).unwrap_err(), Path::new("")).unwrap().file, file);

        engine.rewrite(&Kept::from_index(199), Some("finding")).unwrap().unwrap();
        assert!(fs::read(evidence.join(name)).ok() == damaged, "{name} is kept");
        sync(&engine, &[append(200, 10)]);
        engine.check(&Pace::full()).unwrap();
        engine.verify().unwrap();
        let reopened = open(crashed(directory.path()).path()).unwrap();
        assert_eq!(records(&reopened), [(199, record(199, 3000)), (200, record(200, 10))]);
        assert_eq!(reopened.mark(Mark::Vote).unwrap().unwrap(), "vote");
    }
}

#[test]
fn a_check_beside_writes_and_purges_finds_nothing() {
    let (_directory, engine) = with_small_segments();
    std::thread::scope(|threads| {
        let writer = threads.spawn(|| {
            for index in 0..1500 {
                sync(&engine, &[append(index, 3000), Write::Remove { indexes: 0..index.saturating_sub(100) }]);
            }
        });
        while !writer.is_finished() {
            let flaw = engine.check(&Pace::gentle(&|| false)).err().and_then(|error| Flaw::of(&error, Path::new("")));
            assert_eq!(flaw, None);
        }
    });
    engine.check(&Pace::full()).unwrap();
}

/// Damages the records that consist of this byte. sled moves its pages, so their places vary.
fn zero_runs_of(byte: u8, path: &Path) {
    const RUN: usize = 256;
    let file = fs::File::options().write(true).open(path).unwrap();
    for (number, _) in fs::read(path).unwrap().chunks(RUN).enumerate().filter(|(_, run)| *run == [byte; RUN]) {
        file.write_all_at(&[0; RUN], (number * RUN) as u64).unwrap();
    }
}

#[test]
fn writes_and_purges_go_on_beside_pages_that_sled_cant_read() {
    let (directory, engine) = with_small_segments();
    (0..700).for_each(|index| sync(&engine, &[Write::Append { index, record: vec![7; 3000].into() }]));
    // These push the first records out of sled's cache.
    (700..3000).for_each(|index| sync(&engine, &[append(index, 3000)]));
    zero_runs_of(7, &directory.path().join("log/db"));
    let mut next = 0;
    while next < 2990 {
        next = engine.remove_some(next..2990).unwrap();
    }
    (3000..3100).for_each(|index| sync(&engine, &[append(index, 3000)]));
    assert!(engine.verify().unwrap_err().what.contains("can't read a page"));
    engine.rewrite(&Kept::from_index(2990), None).unwrap().unwrap();
    assert_eq!(open(crashed(directory.path()).path()).unwrap().bounds().unwrap(), Some((2990, 3099)));
}

#[test]
fn salvage_goes_on_after_a_broken_message() {
    let (directory, engine) = with_small_segments();
    (0..200).for_each(|index| sync(&engine, &[append(index, 100)]));
    let copy = crashed(directory.path());
    flip(&copy.path().join("log/db"), position(&copy.path().join("log/db"), &record(6, 100)) + 30);
    let salvaged = Salvaged::read(&Paths::new(copy.path())).unwrap();
    assert!((0..200).all(|index| salvaged.record(index) == Some(record(index, 100))));
}

#[test]
fn a_salvage_compares_its_batches_only_with_its_own_marker() {
    let [(directory, engine), (other, _other_engine)] = [with_small_segments(), with_small_segments()];
    sync(&engine, &[append(1, 100)]);
    let copy = crashed(directory.path());
    let batches = || Salvaged::read_marks(&Paths::new(copy.path())).unwrap().batches();
    assert!(batches().is_some_and(|(found, marked)| found == marked));
    fs::copy(other.path().join("log.synced"), copy.path().join("log.synced")).unwrap();
    assert_eq!(batches(), None);
}
