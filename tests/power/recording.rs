//! Records the system calls that change files below one directory, in order.
//!
//! Files and directories are identified by numbers, like inodes, so a file keeps its number when it
//! is renamed. A process can run only one recording at a time. Syncs below the directory are
//! recorded but not performed, because the power cut happens only in the model.

use std::{
    collections::{BTreeMap, HashMap},
    ffi::{OsStr, OsString},
    fs, io,
    path::{Component, Path, PathBuf},
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;

/// The number that identifies a file or a directory, like an inode number.
pub type Node = usize;

/// The root of the recorded directory tree.
pub const ROOT: Node = 0;

/// One recorded operation.
#[derive(Clone, Debug)]
pub enum Op {
    /// A file or a directory was created.
    Made {
        /// The parent directory.
        directory: Node,
        /// The name in that directory.
        name: OsString,
        /// The new file or directory.
        node: Node,
        /// Whether `node` is a directory.
        is_directory: bool,
    },
    /// An entry was renamed, replacing any entry with the new name.
    Renamed {
        /// The old parent directory.
        source: Node,
        /// The new parent directory.
        directory: Node,
        /// The old name.
        from: OsString,
        /// The new name.
        to: OsString,
        /// The renamed file or directory.
        node: Node,
        /// Whether `node` is a directory.
        is_directory: bool,
    },
    /// An entry was removed from a directory.
    Removed {
        /// The parent directory.
        directory: Node,
        /// The removed name.
        name: OsString,
    },
    /// Bytes were written.
    Written {
        /// The file.
        node: Node,
        /// The offset in the file.
        offset: u64,
        /// The bytes written.
        bytes: Bytes,
    },
    /// A file was truncated or extended.
    Cut {
        /// The file.
        node: Node,
        /// The new length, in bytes.
        length: u64,
    },
    /// `fsync` or `fdatasync` of a file or a directory returned.
    Synced {
        /// The synced file or directory.
        node: Node,
    },
    /// `sync_file_range` returned. It makes nothing durable, because it flushes neither the
    /// device's cache nor the file's length.
    RangeSynced {
        /// The file.
        node: Node,
    },
    /// A marker that the workload inserted between operations.
    Note(Note),
}

/// Marks the start or the end of a workload step in a recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note {
    /// The next step begins.
    Begun,
    /// The current step is acknowledged.
    Done,
}

/// A tree of files at one moment.
#[derive(Clone, Debug, Default)]
pub struct Tree {
    /// The entries of each directory, by name. Each entry holds the number of a file or directory,
    /// and whether it is a directory.
    pub directories: HashMap<Node, BTreeMap<OsString, (Node, bool)>>,
    /// Each file's contents.
    pub files: HashMap<Node, Vec<u8>>,
}

impl Tree {
    /// Reads all files and directories below `root`.
    ///
    /// # Errors
    /// If it can't be read.
    pub fn read(root: &Path) -> io::Result<Self> {
        let mut tree = Self::default();
        tree.directories.insert(ROOT, BTreeMap::new());
        let mut next = ROOT + 1;
        tree.gather(root, ROOT, &mut next)?;
        Ok(tree)
    }

    fn gather(&mut self, path: &Path, node: Node, next: &mut Node) -> io::Result<()> {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let (child, is_directory) = (*next, entry.file_type()?.is_dir());
            *next += 1;
            self.directories.entry(node).or_default().insert(entry.file_name(), (child, is_directory));
            if is_directory {
                self.directories.insert(child, BTreeMap::new());
                self.gather(&entry.path(), child, next)?;
            } else {
                self.files.insert(child, fs::read(entry.path())?);
            }
        }
        Ok(())
    }

    /// Writes the tree as real files into the empty directory `root`.
    ///
    /// # Errors
    /// Any I/O error from the disk.
    pub fn write(&self, root: &Path) -> io::Result<()> {
        self.write_below(root, ROOT)
    }

    fn write_below(&self, path: &Path, node: Node) -> io::Result<()> {
        for (name, (child, is_directory)) in self.directories.get(&node).into_iter().flatten() {
            let path = path.join(name);
            if *is_directory {
                fs::create_dir(&path)?;
                self.write_below(&path, *child)?;
            } else {
                fs::write(&path, self.files.get(child).map_or(&[][..], Vec::as_slice))?;
            }
        }
        Ok(())
    }

    /// Returns all paths, each with the file's contents, or with `None` for a directory.
    pub fn contents(&self) -> BTreeMap<PathBuf, Option<&[u8]>> {
        let mut found = BTreeMap::new();
        let mut open = vec![(PathBuf::new(), ROOT)];
        while let Some((path, node)) = open.pop() {
            for (name, (child, is_directory)) in self.directories.get(&node).into_iter().flatten() {
                let path = path.join(name);
                if *is_directory {
                    open.push((path.clone(), *child));
                    found.insert(path, None);
                } else {
                    found.insert(path, Some(self.files.get(child).map_or(&[][..], Vec::as_slice)));
                }
            }
        }
        found
    }
}

/// A finished recording.
pub struct Record {
    /// The tree when the recording began. All of it counts as durable.
    pub before: Tree,
    /// The recorded operations, in order.
    pub ops: Vec<Op>,
}

/// A recording in progress. Dropping it stops the recording.
pub struct Recording {
    before: Tree,
    /// Keeps other recordings from starting, because a process can run only one at a time.
    _alone: MutexGuard<'static, ()>,
}

static ALONE: Mutex<()> = Mutex::new(());
static ACTIVE: AtomicBool = AtomicBool::new(false);
static LIVE: Mutex<Option<Live>> = Mutex::new(None);

fn live() -> MutexGuard<'static, Option<Live>> {
    LIVE.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Recording {
    /// Starts recording the changes below this directory. If another recording is running, waits
    /// until it has ended.
    ///
    /// # Errors
    /// If the directory can't be read.
    pub fn begin(root: &Path) -> io::Result<Self> {
        let alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
        let root = root.canonicalize()?;
        let before = Tree::read(&root)?;
        let next = before.files.len() + before.directories.len();
        let names = before.directories.clone();
        *live() = Some(Live { root, names, next, open: HashMap::new(), ops: Vec::new() });
        ACTIVE.store(true, Ordering::SeqCst);
        Ok(Self { before, _alone: alone })
    }

    /// Inserts a marker after the operations recorded so far.
    pub fn note(&self, note: Note) {
        if let Some(live) = live().as_mut() {
            live.ops.push(Op::Note(note));
        }
    }

    /// Stops the recording, and returns it.
    pub fn end(self) -> Record {
        ACTIVE.store(false, Ordering::SeqCst);
        let ops = live().take().map(|live| live.ops).unwrap_or_default();
        Record { before: self.before.clone(), ops }
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        ACTIVE.store(false, Ordering::SeqCst);
        live().take();
    }
}

/// The state of the running recording, which the replacements for libc's functions update.
pub(crate) struct Live {
    root: PathBuf,
    names: HashMap<Node, BTreeMap<OsString, (Node, bool)>>,
    next: Node,
    open: HashMap<i32, Node>,
    pub(crate) ops: Vec<Op>,
}

/// A path, resolved within the recorded tree.
pub(crate) struct Place {
    /// The parent directory and the name in it; `None` for the root.
    pub(crate) name: Option<(Node, OsString)>,
    /// The file or directory at the path, if there is one, and whether it is a directory.
    pub(crate) node: Option<(Node, bool)>,
}

/// Locks the running recording; `None` if there is none. Hold the lock for the whole libc call, so
/// that operations are recorded in the order in which they happen.
pub(crate) fn recorded() -> Option<MutexGuard<'static, Option<Live>>> {
    if !ACTIVE.load(Ordering::SeqCst) {
        return None;
    }
    Some(live()).filter(|live| live.is_some())
}

impl Live {
    /// Resolves a path, which may be relative to the descriptor `directory`. Returns `None` if the
    /// path is outside the recorded tree.
    pub(crate) fn place(&self, directory: Option<i32>, path: &OsStr) -> Option<Place> {
        let path = Path::new(path);
        let (mut node, rest) = match directory.and_then(|directory| self.open.get(&directory)) {
            Some(node) if path.is_relative() => (*node, path.to_owned()),
            _ => {
                let whole = if path.is_absolute() { path.to_owned() } else { std::env::current_dir().ok()?.join(path) };
                (ROOT, whole.strip_prefix(&self.root).ok()?.to_owned())
            }
        };
        let mut place = Place { name: None, node: Some((node, true)) };
        for part in rest.components() {
            let Component::Normal(part) = part else { continue };
            node = place.node.filter(|(_, is_directory)| *is_directory)?.0;
            let found = self.names.get(&node).and_then(|names| names.get(part)).copied();
            place = Place { name: Some((node, part.to_owned())), node: found };
        }
        Some(place)
    }

    /// Returns the recorded file or directory that a descriptor refers to.
    pub(crate) fn node(&self, file: i32) -> Option<Node> {
        self.open.get(&file).copied()
    }

    /// Forgets a descriptor, because it was closed or reused.
    pub(crate) fn forget(&mut self, file: i32) {
        self.open.remove(&file);
    }

    /// Records that a file was opened, and that it was created if it didn't exist.
    pub(crate) fn opened(&mut self, file: i32, place: Place, emptied: bool) {
        let node = match (place.node, place.name) {
            (Some((node, is_directory)), _) => {
                if emptied && !is_directory {
                    self.ops.push(Op::Cut { node, length: 0 });
                }
                node
            }
            (None, Some((directory, name))) => self.made(directory, name, false),
            (None, None) => return,
        };
        self.open.insert(file, node);
    }

    /// Records the creation of a file or directory, and returns its number.
    pub(crate) fn made(&mut self, directory: Node, name: OsString, is_directory: bool) -> Node {
        let node = self.next;
        self.next += 1;
        self.names.entry(directory).or_default().insert(name.clone(), (node, is_directory));
        if is_directory {
            self.names.insert(node, BTreeMap::new());
        }
        self.ops.push(Op::Made { directory, name, node, is_directory });
        node
    }

    /// Records the removal of a file or directory.
    pub(crate) fn removed(&mut self, place: Place) {
        if let Some((directory, name)) = place.name {
            self.names.entry(directory).or_default().remove(&name);
            self.ops.push(Op::Removed { directory, name });
        }
    }

    /// Records a rename.
    pub(crate) fn renamed(&mut self, from: Place, to: Place) {
        let (Some((node, is_directory)), Some((source, from)), Some((directory, to))) = (from.node, from.name, to.name)
        else {
            return;
        };
        self.names.entry(source).or_default().remove(&from);
        self.names.entry(directory).or_default().insert(to.clone(), (node, is_directory));
        self.ops.push(Op::Renamed { source, directory, from, to, node, is_directory });
    }
}
