//! Cuts the power at each step in which the log gets another database: during a start, and during a
//! repair that keeps its evidence. Each image must hold the whole log.

use std::{collections::HashSet, fs, path::Path};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use ringfence_raft::engine::{Kept, LogEngine as _, Mark, Write, disk::DiskEngine};

use crate::{
    former::Contents,
    image::{Disk, Kind, Names},
    recording::{Op, Record, Recording},
    trial::{caught, generator, keep_quiet_in_trials, scratch},
    upgrading::{replace, start},
    work::wait_for_close,
};

const RECORDS: u64 = 20;

/// Returns the number of images that were tried.
///
/// # Errors
/// At the first image that is refused, or whose log differs.
pub fn run(seed: u64) -> Result<usize> {
    keep_quiet_in_trials();
    let scratch = scratch()?;
    let (root, image) = (scratch.path().join("first"), scratch.path().join("image"));
    let expected = fill(&root.join("data"))?;
    let record = recorded_start_and_repair(&root)?;
    let (mut disk, mut seen) = (Disk::new(&record), HashSet::new());
    let mut images = 0;
    let is_step = |op: &Op| !matches!(op, Op::Written { .. } | Op::Cut { .. } | Op::RangeSynced { .. });
    for (at, op) in record.ops.iter().enumerate().filter(|(_, op)| is_step(op)) {
        disk.advance(at + 1);
        let rng = &mut generator(seed, at);
        for names in [Names::Lost, Names::Kept, Names::Some] {
            let kind = Kind { names, ..Kind::draw(rng) };
            let tree = disk.image(kind, rng);
            let files = tree.contents().into_iter().map(|(path, bytes)| (path, bytes.map(crc32fast::hash)));
            if !seen.insert(files.collect::<Vec<_>>()) {
                continue;
            }
            replace(&image, &tree)?;
            let found = caught(|| start(&image)).map_err(anyhow::Error::msg);
            let place = || format!("after operation {at}, {op:?}, the image has {kind}");
            ensure!(found.with_context(place)? == expected, "{}: the log differs", place());
            images += 1;
        }
    }
    Ok(images)
}

fn fill(data: &Path) -> Result<Contents> {
    fs::create_dir_all(data)?;
    let engine = DiskEngine::open(&data.join("log"))?;
    engine.write(&[Write::Mark { mark: Mark::Vote, value: Bytes::from_static(b"vote") }])?;
    for index in 0..RECORDS {
        engine.write(&[Write::Append { index, record: Bytes::from(index.to_string().repeat(500)) }])?;
        engine.sync()?;
    }
    let contents = Contents::of(&engine)?;
    drop(engine);
    wait_for_close(data).map(|()| contents)
}

fn recorded_start_and_repair(root: &Path) -> Result<Record> {
    let recording = Recording::begin(root)?;
    let engine = DiskEngine::open(&root.join("data/log"))?;
    engine.rewrite(&Kept::from_index(0), Some("finding"))??;
    ensure!(root.join("data/.damaged/finding/log/db").exists(), "the old database isn't kept");
    drop(engine);
    wait_for_close(&root.join("data"))?;
    Ok(recording.end())
}
