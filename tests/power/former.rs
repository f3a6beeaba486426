//! Builds data directories as older versions left them, with the newest batches in `log.tail`.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use anyhow::{Result, ensure};
use bytes::{BufMut, Bytes};
use rand::{Rng, RngExt, rngs::SmallRng, seq::SliceRandom};
use ringfence_raft::engine::{
    LogEngine, Mark, ReadLog as _, Write,
    disk::{DiskEngine, create},
};

/// The segment size of the databases that released versions created.
pub const DATABASE_SEGMENT_BYTES: usize = 512 << 10;
/// The commits whose directories are in `tests/data/released`.
pub const RELEASED: [&str; 3] = ["628441e", "72fe5b4", "c3e6907"];

const TAIL_SEGMENT_BYTES: usize = 4 << 20;
const PAGE_BYTES: usize = 4096;

/// A log's records and marks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The records, by index.
    pub records: BTreeMap<u64, Bytes>,
    /// The marks: small values that are stored beside the log's records, such as the vote.
    pub marks: BTreeMap<Mark, Bytes>,
}

impl Contents {
    /// Reads everything from an engine.
    ///
    /// # Errors
    /// If the engine can't read it.
    pub fn of(engine: &DiskEngine) -> Result<Self> {
        let mut marks = BTreeMap::new();
        for mark in Mark::ALL {
            marks.extend(engine.mark(mark)?.map(|value| (mark, value)));
        }
        Ok(Self { records: engine.read(0..u64::MAX, usize::MAX)?.into_iter().collect(), marks })
    }

    /// Generates a random batch that could come next, and applies it to these contents. A
    /// truncation never removes the first record.
    fn next_batch(&mut self, rng: &mut SmallRng) -> Vec<Write> {
        let first = self.records.keys().next().copied().unwrap_or(0);
        let mut next = self.records.keys().next_back().map_or(0, |last| last + 1);
        let mut writes = Vec::new();
        match rng.random_range(0..8) {
            0 if next > first => {
                next = rng.random_range(first + 1..=next);
                self.records.split_off(&next);
                writes.push(Write::Truncate { from: next });
            }
            1 if next > first => {
                let end = rng.random_range(first..next);
                self.records = self.records.split_off(&end);
                writes.push(Write::Remove { indexes: first..end });
            }
            _ => {}
        }
        let (mark, value) = (Mark::ALL[rng.random_range(0..Mark::ALL.len())], random_bytes(20, rng));
        self.marks.insert(mark, value.clone());
        writes.push(Write::Mark { mark, value });
        for index in next..next + rng.random_range(0..4) {
            let record = random_bytes([10, 300, 5_000, 40_000][rng.random_range(0..4)], rng);
            self.records.insert(index, record.clone());
            writes.push(Write::Append { index, record });
        }
        writes
    }
}

fn random_bytes(length: usize, rng: &mut SmallRng) -> Bytes {
    let mut bytes = vec![0; length];
    rng.fill_bytes(&mut bytes);
    bytes.into()
}

/// Unpacks a released version's data directory as `root/data`.
///
/// # Errors
/// If Python can't unpack it.
pub fn released(commit: &str, root: &Path) -> Result<()> {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("../data/released").join(commit).join("member.tar.gz");
    let output = Command::new("python3").args(["-m", "tarfile", "-e"]).arg(archive).arg(root).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Creates a log in `data` whose first batches are in the database, and then adds a tail with
/// [`run_former_version`].
///
/// # Errors
/// Any I/O error from the disk.
pub fn generated(data: &Path, rng: &mut SmallRng) -> Result<Contents> {
    fs::create_dir_all(data)?;
    create(&data.join("log"), DATABASE_SEGMENT_BYTES)?;
    let (engine, mut contents) = (DiskEngine::open(&data.join("log"))?, Contents::default());
    for _ in 0..10 {
        engine.write(&contents.next_batch(rng))?;
        engine.sync()?;
    }
    drop(engine);
    crate::work::wait_for_close(data)?;
    run_former_version(data, &mut contents, rng)?;
    Ok(contents)
}

/// Imitates an older version that runs after a downgrade. Writes batches to a new tail that has two
/// segments, and writes the last batch's number to the marker file `log.synced`. Also applies the
/// batches to `contents`.
///
/// # Errors
/// Any I/O error from the disk.
pub fn run_former_version(data: &Path, contents: &mut Contents, rng: &mut SmallRng) -> Result<()> {
    let mut marker = fs::read(data.join("log.synced"))?;
    let mut number = u64::from_be_bytes(marker[..8].try_into()?);
    let mut segments = [Vec::new(), Vec::new()];
    for segment in &mut segments {
        let salt = rng.random();
        for _ in 0..15 {
            number += 1;
            segment.extend(frame(number, salt, &contents.next_batch(rng)));
        }
        // Add a stale frame, as if left over from an earlier use of the segment. The frame has the
        // expected number but the wrong salt, so it must be ignored.
        segment.extend(frame(number + 1, !salt, &[Write::Truncate { from: 0 }]));
        segment.resize(TAIL_SEGMENT_BYTES, 0);
    }
    segments.shuffle(rng);
    fs::write(data.join("log.tail"), segments.concat())?;
    marker[..8].copy_from_slice(&number.to_be_bytes());
    marker[8..12].copy_from_slice(&crc32fast::hash(&number.to_be_bytes()).to_be_bytes());
    Ok(fs::write(data.join("log.synced"), marker)?)
}

fn frame(number: u64, salt: u64, writes: &[Write]) -> Vec<u8> {
    let sized = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let encode = |write: &Write| match write {
        Write::Append { index, record } => [&[1], &index.to_be_bytes()[..], &sized(record)].concat(),
        Write::Mark { mark, value } => [vec![2], sized(mark.name().as_bytes()), sized(value)].concat(),
        Write::Truncate { from } => [&[3], &from.to_be_bytes()[..]].concat(),
        Write::Remove { indexes } => [&[4], &indexes.start.to_be_bytes()[..], &indexes.end.to_be_bytes()].concat(),
    };
    let body = writes.iter().map(encode).collect::<Vec<_>>().concat();
    let fields = [body.len() as u64, number, salt].map(u64::to_be_bytes).concat();
    let mut frame = [b"RFT\x02", &fields[4..]].concat();
    frame.put_u32(crc32fast::hash(&[&fields[..], &body].concat()));
    frame.extend(body);
    frame.resize(frame.len().next_multiple_of(PAGE_BYTES), 0);
    frame
}
