//! Holds a data directory, its `log` and its `snapshots` open.
//!
//! A path can come to mean another folder while the member runs: a volume is mounted late, or is
//! unmounted, or an operator puts a copy in place. That folder may have the only copy of the data.
//! So a member writes only through these handles, and stops once it finds another folder at one of
//! the paths. It makes a deleted `log` or `snapshots` anew, because then its memory may have the
//! last copy.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use ringfence_machine::folder::Folder;

use super::{
    displaced::Displaced,
    paths::{EVIDENCE, LOG, LOG_COPY, Paths, SNAPSHOTS, is_half_swapped},
    volumes,
};
use crate::{StartError, errors::start_error, failure::is_gone};

const ANOTHER: &str = "another folder has appeared there";

/// An open data directory. Its calls block.
pub struct Held {
    pub paths: Paths,
    pub root: Folder,
    /// The mount points on which the folders depended when they were opened.
    pub volumes: Vec<PathBuf>,
    log: Part,
    snapshots: Part,
}

/// `log` or `snapshots`.
struct Part {
    name: &'static str,
    path: PathBuf,
    /// `None` until the folder exists.
    folder: Mutex<Option<Arc<Folder>>>,
}

impl Held {
    /// Opens the folders that exist, after finishing a swap that version 0.8 has left half done.
    /// The caller must have locked the directory.
    pub fn open(directory: &Path) -> Result<Arc<Self>, StartError> {
        let paths = Paths::new(directory);
        let at = |error| start_error(directory, error);
        let root = Folder::open(directory).map_err(at)?;
        if is_half_swapped(|name| root.has(name)).map_err(at)? {
            root.sync().and_then(|()| root.rename(LOG_COPY, LOG)).and_then(|()| root.sync()).map_err(at)?;
        }
        let (log, snapshots) = (Part::open(&root, LOG)?, Part::open(&root, SNAPSHOTS)?);
        // A volume may have gone since the caller looked. From now on, that displaces a folder.
        volumes::expect_mounted(&paths, &[])?;
        Ok(Arc::new(Self { volumes: volumes::in_use(&paths), paths, root, log, snapshots }))
    }

    /// Checks that each path still leads to its folder. A path that can't be examined counts as
    /// unchanged, because the handle still works.
    pub fn expect_in_place(&self) -> Result<(), Displaced> {
        let displaced = |what| Err(Displaced { path: self.paths.directory.clone(), what });
        match fs::metadata(&self.paths.directory) {
            Ok(found) if !self.root.is(&found) => displaced(ANOTHER),
            Err(error) if is_gone(&error) => displaced("it was deleted or moved"),
            _ => self.log.expect_in_place().and(self.snapshots.expect_in_place()),
        }
    }

    /// Looks at the folder that was opened at this path, wherever that folder is now.
    pub fn with_own<T>(&self, path: &Path, look: impl FnOnce(&Folder) -> T) -> Option<T> {
        match [&self.log, &self.snapshots].into_iter().find(|part| part.path == path) {
            Some(part) => part.folder.lock().as_deref().map(look),
            None => Some(look(&self.root)),
        }
    }

    /// Keeps other users out of the folders that hold values. Releases up to 0.8 left them open.
    /// The directory itself may hold an operator's files too.
    pub fn close_to_others(&self) {
        let evidence = self.root.folder(EVIDENCE).ok().flatten().map(Arc::new);
        [self.log(), self.snapshots(), evidence].iter().flatten().for_each(|folder| folder.close_to_others());
    }

    /// Returns `log`, unless it is missing.
    pub fn log(&self) -> Option<Arc<Folder>> {
        self.log.present()
    }

    /// Returns `snapshots`, unless it is missing.
    pub fn snapshots(&self) -> Option<Arc<Folder>> {
        self.snapshots.present()
    }

    /// Returns `log`, for new files. Creates it if it is missing.
    pub fn make_log(&self) -> io::Result<Arc<Folder>> {
        self.make(&self.log)
    }

    /// Like [`Held::make_log`], for `snapshots`.
    pub fn make_snapshots(&self) -> io::Result<Arc<Folder>> {
        self.make(&self.snapshots)
    }

    fn make(&self, part: &Part) -> io::Result<Arc<Folder>> {
        self.expect_in_place()?;
        // A link's target may have been deleted before its volume went.
        if part.is_missing() && volumes::in_use(&self.paths) != self.volumes {
            return Err(io::Error::other(format!("the volume of {} isn't mounted", part.path.display())));
        }
        part.make(&self.root)
    }
}

impl Part {
    fn open(root: &Folder, name: &'static str) -> Result<Self, StartError> {
        let path = root.path().join(name);
        let folder = root.folder(name).map_err(|error| start_error(&path, error))?;
        Ok(Self { name, path, folder: Mutex::new(folder.map(Arc::new)) })
    }

    fn expect_in_place(&self) -> Result<(), Displaced> {
        let folder = self.folder.lock();
        let what = match (folder.as_deref(), fs::metadata(&self.path)) {
            (Some(folder), Ok(found)) if folder.is(&found) => return Ok(()),
            (_, Ok(_)) => ANOTHER,
            // The data is whole on a volume that was unmounted.
            (Some(folder), Err(error)) if is_gone(&error) && self.path.is_symlink() && !folder.is_deleted() => {
                "its link has lost its target"
            }
            (_, Err(_)) => return Ok(()),
        };
        Err(Displaced { path: self.path.clone(), what })
    }

    fn is_missing(&self) -> bool {
        fs::metadata(&self.path).is_err_and(|error| is_gone(&error))
    }

    fn present(&self) -> Option<Arc<Folder>> {
        self.folder.lock().clone().filter(|_| !self.is_missing())
    }

    fn make(&self, root: &Folder) -> io::Result<Arc<Folder>> {
        let mut held = self.folder.lock();
        if let Some(folder) = held.clone().filter(|_| !self.is_missing()) {
            return Ok(folder);
        }
        let create = |parent: &Folder, name| parent.create_folder(name).and_then(|made| parent.sync().map(|()| made));
        let target = fs::read_link(&self.path).map(|target| root.path().join(target)).unwrap_or_default();
        let folder = match target.parent().zip(target.file_name().and_then(|name| name.to_str())) {
            Some((parent, name)) => create(&Folder::open(parent)?, name)?,
            None => create(root, self.name)?,
        };
        Ok(held.insert(Arc::new(folder)).clone())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;
    use crate::tests::fixtures::scratch;

    #[test]
    fn another_folder_at_any_path_is_noticed_and_gets_no_new_folder() {
        for name in ["data", "data/log", "data/snapshots"] {
            let home = scratch();
            fs::create_dir(home.path().join("data")).unwrap();
            let held = Held::open(&home.path().join("data")).unwrap();
            held.make_log().and(held.make_snapshots()).unwrap();
            let path = home.path().join(name);
            fs::rename(&path, home.path().join("moved")).unwrap();
            fs::create_dir(&path).unwrap();
            assert_eq!(held.expect_in_place(), Err(Displaced { path: path.clone(), what: ANOTHER }));
            assert!(held.make_log().is_err() && held.make_snapshots().is_err());
            assert_eq!(fs::read_dir(path).unwrap().count(), 0);
        }
    }

    /// A link to itself fails each look-up, as a path on a failed disk does.
    #[test]
    fn a_path_that_cant_be_examined_counts_as_unchanged_but_a_missing_one_doesnt() {
        let home = scratch();
        let path = home.path().join("data");
        fs::create_dir(&path).unwrap();
        let held = Held::open(&path).unwrap();
        held.make_log().unwrap();
        fs::rename(&path, home.path().join("moved")).unwrap();
        held.expect_in_place().unwrap_err();
        symlink(&path, &path).unwrap();
        held.expect_in_place().unwrap();
    }

    #[test]
    fn the_folders_with_values_are_closed_to_others() {
        let directory = scratch();
        let folders = [LOG, SNAPSHOTS, EVIDENCE].map(|name| directory.path().join(name));
        for folder in &folders {
            fs::create_dir(folder).unwrap();
            fs::set_permissions(folder, fs::Permissions::from_mode(0o755)).unwrap();
        }
        let held = Held::open(directory.path()).unwrap();
        held.close_to_others();
        assert_eq!(folders.map(|folder| fs::metadata(folder).unwrap().permissions().mode() & 0o007), [0; 3]);
        assert!(held.log().is_some() && held.snapshots().is_some());
    }

    #[test]
    fn a_links_target_is_made_anew_only_if_it_was_deleted() {
        let (directory, volume) = (scratch(), scratch());
        let target = volume.path().join("log");
        fs::create_dir(&target).unwrap();
        symlink(&target, directory.path().join("log")).unwrap();
        let held = Held::open(directory.path()).unwrap();
        fs::remove_dir(&target).unwrap();
        assert!(held.log().is_none());
        assert!(held.make_log().unwrap().is(&fs::metadata(&target).unwrap()));

        fs::rename(&target, volume.path().join("unmounted")).unwrap();
        assert!(held.make_log().is_err() && !target.exists());
    }
}
