//! Builds the disk images that a power cut can leave. An image has all synced data, plus any part
//! of the unsynced data that the disk may already have written. The model is:
//!
//! - `fsync` and `fdatasync` make a file's bytes and length durable; `sync_file_range` makes
//!   nothing durable.
//! - A 512-byte sector is written atomically. After the cut, it has the contents that it had at
//!   some time since the last sync. Sectors reach the disk in any order, even the sectors of a
//!   single write.
//! - A file's new length may survive without the new bytes, which then read as zeros.
//! - Creating or removing a file is durable only after an `fsync` of its directory. A rename is
//!   atomic, and durable only after an `fsync` of the directory that has the new name.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    fmt,
};

use bytes::Bytes;
use rand::{RngExt, rngs::SmallRng};

use crate::recording::{Node, Op, ROOT, Record, Tree};

/// The size of a sector, which a disk writes atomically.
const SECTOR_BYTES: u64 = 512;

/// Which unsynced directory changes (creations, renames and removals) survive the power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Names {
    /// None survives.
    Lost,
    /// All survive.
    Kept,
    /// In each directory, the first N changes survive, for a random N.
    Prefix,
    /// A random subset survives.
    Some,
}

/// Which unsynced writes survive the power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writes {
    /// None survives.
    Lost,
    /// All survive.
    Kept,
    /// Only one random write survives.
    One,
    /// All writes survive except for one, which is chosen at random.
    AllButOne,
    /// The writes survive up to a randomly chosen write, of which some sectors are lost.
    Torn,
    /// Each sector, independently of the others, has the contents that it had at some time since
    /// the last sync.
    Sectors,
}

/// Selects one of the kinds of image that a power cut can leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    /// Which directory changes survive.
    pub names: Names,
    /// Which writes survive.
    pub writes: Writes,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = match self.names {
            Names::Lost => "no names",
            Names::Kept => "all names",
            Names::Prefix => "the first names",
            Names::Some => "some names",
        };
        let writes = match self.writes {
            Writes::Lost => "no writes",
            Writes::Kept => "all writes",
            Writes::One => "one write",
            Writes::AllButOne => "all writes but one",
            Writes::Torn => "writes up to a torn one",
            Writes::Sectors => "sectors of any moment",
        };
        write!(f, "what was synced, and of the rest {names} and {writes}")
    }
}

impl Kind {
    /// Picks a random kind. The kinds that lose the most data are the most likely.
    pub fn draw(rng: &mut SmallRng) -> Self {
        let names = match rng.random_range(0..8) {
            0..3 => Names::Lost,
            3..6 => Names::Kept,
            6 => Names::Prefix,
            _ => Names::Some,
        };
        let writes = match rng.random_range(0..12) {
            0..2 => Writes::Lost,
            2 => Writes::Kept,
            3..5 => Writes::One,
            5..7 => Writes::AllButOne,
            7..9 => Writes::Torn,
            _ => Writes::Sectors,
        };
        Self { names, writes }
    }
}

/// A change to a file's contents or length.
#[derive(Clone)]
enum Change {
    Write { offset: u64, bytes: Bytes },
    Cut { length: u64 },
}

/// A disk at one moment of a recording: its durable state, and the changes that aren't synced yet.
pub struct Disk<'a> {
    ops: &'a [Op],
    at: usize,
    durable: Tree,
    /// Each file's unsynced changes, in order. Each change has a sequence number, which counts the
    /// changes of all files together.
    changes: HashMap<Node, Vec<(usize, Change)>>,
    names: HashMap<Node, Vec<Op>>,
}

impl<'a> Disk<'a> {
    /// Creates the disk as it was at the start of a recording.
    pub fn new(record: &'a Record) -> Self {
        Self { ops: &record.ops, at: 0, durable: record.before.clone(), changes: HashMap::new(), names: HashMap::new() }
    }

    /// Replays the recording until `to` operations are done.
    pub fn advance(&mut self, to: usize) {
        while self.at < to.min(self.ops.len()) {
            let op = &self.ops[self.at];
            self.take(op);
            self.at += 1;
        }
    }

    fn take(&mut self, op: &Op) {
        match op.clone() {
            Op::Made { directory, node, is_directory, .. } => {
                if is_directory {
                    self.durable.directories.entry(node).or_default();
                } else {
                    self.durable.files.entry(node).or_default();
                }
                self.names.entry(directory).or_default().push(op.clone());
            }
            Op::Renamed { directory, .. } | Op::Removed { directory, .. } => {
                self.names.entry(directory).or_default().push(op.clone());
            }
            Op::Written { node, offset, bytes } => {
                self.changes.entry(node).or_default().push((self.at, Change::Write { offset, bytes }));
            }
            Op::Cut { node, length } => {
                self.changes.entry(node).or_default().push((self.at, Change::Cut { length }));
            }
            Op::Synced { node } => self.sync(node),
            Op::RangeSynced { .. } | Op::Note(_) => {}
        }
    }

    fn sync(&mut self, node: Node) {
        for change in self.names.remove(&node).into_iter().flatten() {
            rename(&mut self.durable, change);
        }
        if let Some(file) = self.durable.files.get_mut(&node) {
            for (_, change) in self.changes.remove(&node).into_iter().flatten() {
                apply(file, &change);
            }
        }
    }

    /// Builds a random image of this kind, as a power cut at this moment could leave it.
    pub fn image(&self, kind: Kind, rng: &mut SmallRng) -> Tree {
        let mut tree = Tree { directories: self.durable.directories.clone(), files: HashMap::new() };
        let mut changed: Vec<_> = self.names.iter().collect();
        changed.sort_by_key(|(node, _)| **node);
        for (_, changes) in changed {
            let first = rng.random_range(0..=changes.len());
            for (number, change) in changes.iter().enumerate() {
                let happened = match kind.names {
                    Names::Lost => false,
                    Names::Kept => true,
                    Names::Prefix => number < first,
                    Names::Some => rng.random(),
                };
                if happened {
                    rename(&mut tree, change.clone());
                }
            }
        }
        let chosen = Chosen::draw(kind.writes, &self.changes, rng);
        for node in reachable(&tree) {
            let mut file = self.durable.files.get(&node).cloned().unwrap_or_default();
            if let Some(changes) = self.changes.get(&node) {
                chosen.apply(&mut file, changes, rng);
            }
            tree.files.insert(node, file);
        }
        tree
    }
}

/// Returns the files that can be reached from the root directory, in a fixed order.
fn reachable(tree: &Tree) -> Vec<Node> {
    let (mut files, mut open, mut seen) = (Vec::new(), vec![ROOT], HashSet::new());
    while let Some(directory) = open.pop() {
        if !seen.insert(directory) {
            continue;
        }
        for (node, is_directory) in tree.directories.get(&directory).into_iter().flat_map(BTreeMap::values) {
            if *is_directory { open.push(*node) } else { files.push(*node) }
        }
    }
    files.sort_unstable();
    files
}

fn rename(tree: &mut Tree, change: Op) {
    let directories = &mut tree.directories;
    match change {
        Op::Made { directory, name, node, is_directory } => {
            directories.entry(directory).or_default().insert(name, (node, is_directory));
        }
        Op::Renamed { source, directory, from, to, node, is_directory } => {
            directories.entry(source).or_default().remove(&from);
            directories.entry(directory).or_default().insert(to, (node, is_directory));
        }
        Op::Removed { directory, name } => {
            directories.entry(directory).or_default().remove(&name);
        }
        _ => {}
    }
}

fn position(offset: u64) -> usize {
    usize::try_from(offset).expect("files are shorter than memory")
}

fn apply(file: &mut Vec<u8>, change: &Change) {
    match change {
        Change::Write { offset, bytes } => put(file, position(*offset), bytes),
        Change::Cut { length } => file.resize(position(*length), 0),
    }
}

fn put(file: &mut Vec<u8>, at: usize, bytes: &[u8]) {
    if file.len() < at + bytes.len() {
        file.resize(at + bytes.len(), 0);
    }
    file[at..at + bytes.len()].copy_from_slice(bytes);
}

/// The random choice of surviving writes, made once for all files.
struct Chosen {
    writes: Writes,
    /// The number of the write that `One`, `AllButOne` and `Torn` single out.
    one: usize,
}

impl Chosen {
    fn draw(writes: Writes, changes: &HashMap<Node, Vec<(usize, Change)>>, rng: &mut SmallRng) -> Self {
        let mut all: Vec<usize> = changes.values().flatten().map(|(number, _)| *number).collect();
        all.sort_unstable();
        let one = if all.is_empty() { 0 } else { all[rng.random_range(0..all.len())] };
        Self { writes, one }
    }

    /// Whether the change with this number survives, ignoring the loss of single sectors.
    fn happened(&self, number: usize) -> bool {
        match self.writes {
            Writes::Lost => false,
            Writes::Kept => true,
            Writes::One => number == self.one,
            Writes::AllButOne => number != self.one,
            Writes::Torn | Writes::Sectors => number <= self.one,
        }
    }

    fn apply(&self, file: &mut Vec<u8>, changes: &[(usize, Change)], rng: &mut SmallRng) {
        let mut length = file.len() as u64;
        let mut run = Vec::new();
        for (number, change) in changes {
            match change {
                Change::Write { offset, bytes } => {
                    length = length.max(offset + bytes.len() as u64);
                    run.push((*number, *offset, bytes));
                }
                Change::Cut { length: cut } => {
                    self.apply_writes(file, &run, rng);
                    run.clear();
                    if self.happened(*number) {
                        apply(file, change);
                    }
                    length = *cut;
                }
            }
        }
        self.apply_writes(file, &run, rng);
        // The file's new length may survive even though the bytes didn't.
        if self.writes != Writes::Lost && length > file.len() as u64 && rng.random() {
            file.resize(position(length), 0);
        }
    }

    /// Applies consecutive writes that have no truncation between them. Each sector receives its
    /// writes up to some point in time, and loses the later ones.
    fn apply_writes(&self, file: &mut Vec<u8>, writes: &[(usize, u64, &Bytes)], rng: &mut SmallRng) {
        // Group the writes by sector. A sector gets all its writes up to the last one that
        // survives.
        let mut sectors: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
        for (place, (_, offset, bytes)) in writes.iter().enumerate() {
            if self.writes == Writes::Lost {
                break;
            }
            for sector in offset / SECTOR_BYTES..(offset + bytes.len() as u64).div_ceil(SECTOR_BYTES) {
                sectors.entry(sector).or_default().push(place);
            }
        }
        let torn_share: f64 = rng.random();
        for (sector, touching) in sectors {
            let happened = touching.iter().rposition(|place| self.happened(writes[*place].0)).map_or(0, |at| at + 1);
            let count = match self.writes {
                Writes::Sectors => match rng.random_range(0..4) {
                    0 => 0,
                    1 => rng.random_range(0..=touching.len()),
                    _ => touching.len(),
                },
                Writes::Torn if happened > 0 && writes[touching[happened - 1]].0 == self.one => {
                    happened - usize::from(rng.random_bool(torn_share))
                }
                _ => happened,
            };
            for place in &touching[..count] {
                let (_, offset, bytes) = writes[*place];
                let begin = offset.max(sector * SECTOR_BYTES);
                let end = (offset + bytes.len() as u64).min((sector + 1) * SECTOR_BYTES);
                put(file, position(begin), &bytes[position(begin - offset)..position(end - offset)]);
            }
        }
    }
}
