//! Cuts the power during the upgrade that moves an older version's `log.tail` into the database.
//! Every image must hold the whole log, even if the power is cut again during the next start.

use std::{fs, path::Path};

use anyhow::{Result, ensure};
use rand::{RngExt, rngs::SmallRng};
use ringfence_raft::engine::disk::DiskEngine;

use crate::{
    former::{self, Contents, RELEASED},
    image::{Disk, Kind},
    recording::{Note, Record, Recording, Tree},
    trial::{Cuts, Loss, Outcome, caught, generator, keep_quiet_in_trials, scratch},
    work::wait_for_close,
};

/// Every fourth image gets a second power cut, during the next start.
const SECOND_EVERY: usize = 4;

/// Opens the log in `root/data` as a server does, and returns its contents.
///
/// # Errors
/// If the log is refused, or `log.tail` isn't removed.
pub fn start(root: &Path) -> Result<Contents> {
    let engine = DiskEngine::open(&root.join("data/log"))?;
    engine.remove_tail()?;
    ensure!(!root.join("data/log.tail").exists(), "the tail is still there");
    let contents = Contents::of(&engine)?;
    drop(engine);
    wait_for_close(&root.join("data"))?;
    Ok(contents)
}

/// Upgrades a directory, and tests `cuts` power cuts at random moments of the upgrade. Of every
/// five seeds, the first three use the data directories of released versions, and the other two
/// generate a directory.
///
/// # Errors
/// If the upgrade itself fails, before any power is cut.
pub fn run(seed: u64, cuts: usize, only: Option<usize>) -> Result<Outcome> {
    keep_quiet_in_trials();
    let scratch = scratch()?;
    let (root, image) = (scratch.path().join("first"), scratch.path().join("image"));
    let commit = RELEASED.get(usize::try_from(seed % 5)?);
    let expected = match commit {
        // Take the expected contents from an upgrade without a power cut. The end-to-end tests
        // compare those contents with what the release itself returned.
        Some(commit) => {
            former::released(commit, &root)?;
            replace(&image, &Tree::read(&root)?)?;
            start(&image)?
        }
        None => former::generated(&root.join("data"), &mut generator(seed, cuts))?,
    };
    let record = recorded_start(&root, &expected)?;
    let mut outcome = Outcome::default();
    for number in (0..cuts).filter(|number| only.is_none_or(|only| only == *number)) {
        let (rng, mut places) = (&mut generator(seed, number), Vec::new());
        let tried = caught(|| {
            places.push(cut(&record, &image, rng)?);
            if number.is_multiple_of(SECOND_EVERY) {
                let record = recorded_start(&image, &expected)?;
                places.push(cut(&record, &image, rng)?);
            }
            expect(&image, &expected)
        });
        outcome.images += places.len();
        outcome.losses.extend(tried.err().map(|what| Loss {
            life: format!("seed {seed}, an upgrade from {}", commit.unwrap_or(&"a generated directory")),
            again: format!("--upgrade --seed {seed} --cut {number}"),
            cut: number,
            place: places.first().cloned().unwrap_or_default(),
            second: places.get(1).cloned(),
            what,
        }));
    }
    Ok(outcome)
}

fn expect(root: &Path, expected: &Contents) -> Result<()> {
    let found = start(root)?;
    let counts = (found.records.len(), expected.records.len());
    ensure!(found == *expected, "the log differs: it has {} records, and had {}", counts.0, counts.1);
    Ok(())
}

fn recorded_start(root: &Path, expected: &Contents) -> Result<Record> {
    let recording = Recording::begin(root)?;
    recording.note(Note::Begun);
    expect(root, expected)?;
    recording.note(Note::Done);
    Ok(recording.end())
}

/// Writes the image of a random cut, and describes the cut.
fn cut(record: &Record, image: &Path, rng: &mut SmallRng) -> Result<String> {
    // Aim a quarter of the cuts at the last operations, which finish the upgrade and delete the
    // tail.
    let end = record.ops.len();
    let at =
        if rng.random_bool(0.25) { end.saturating_sub(rng.random_range(0..16)) } else { Cuts::of(record).draw(rng) };
    let (mut disk, kind) = (Disk::new(record), Kind::draw(rng));
    disk.advance(at);
    replace(image, &disk.image(kind, rng))?;
    Ok(format!("after operation {at} of {end}; the image has {kind}"))
}

pub(crate) fn replace(directory: &Path, tree: &Tree) -> Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    fs::create_dir(directory)?;
    Ok(tree.write(directory)?)
}

#[cfg(test)]
mod tests {
    use ringfence_raft::engine::Flaw;

    use super::*;

    #[test]
    fn an_upgrade_after_a_downgrade_moves_the_new_tail() {
        let (root, rng) = (scratch().unwrap(), &mut generator(1, 0));
        let data = root.path().join("data");
        let mut contents = former::generated(&data, rng).unwrap();
        expect(root.path(), &contents).unwrap();
        let first_tail = contents.clone();
        former::run_former_version(&data, &mut contents, rng).unwrap();
        assert!(contents != first_tail);
        let tail = fs::read(data.join("log.tail")).unwrap();
        expect(root.path(), &contents).unwrap();
        // The log must stay unchanged, both for a tail whose batches are already in the database
        // and for a tail that was never used.
        for tail in [tail, vec![0; 4096]] {
            fs::write(data.join("log.tail"), tail).unwrap();
            expect(root.path(), &contents).unwrap();
        }
    }

    #[test]
    fn a_damaged_tail_is_refused_and_kept() {
        type Harm = fn(&mut Vec<u8>);
        let harms: [(&str, Harm); 5] = [
            ("missing", Vec::clear),
            ("cut short", |tail| tail.truncate(4096)),
            ("batch", |tail| tail.fill(0)),
            // Damage each of the two segments in turn. One case leaves a gap in the sequence of
            // batches, and the other cuts the sequence short.
            ("batch", |tail| tail[30] ^= 1),
            ("batch", |tail| tail[(4 << 20) + 30] ^= 1),
        ];
        for (words, harm) in harms {
            let root = scratch().unwrap();
            former::generated(&root.path().join("data"), &mut generator(2, 0)).unwrap();
            let path = root.path().join("data/log.tail");
            let mut tail = fs::read(&path).unwrap();
            harm(&mut tail);
            if tail.is_empty() { fs::remove_file(&path) } else { fs::write(&path, &tail) }.unwrap();
            for _ in 0..2 {
                let error = start(root.path()).unwrap_err().downcast().unwrap();
                let flaw = Flaw::of(&error, root.path()).unwrap();
                assert!(flaw.file == path && flaw.what.contains(words), "{flaw}");
            }
            assert!(fs::read(&path).unwrap_or_default() == tail);
        }
    }
}
