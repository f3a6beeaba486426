//! Keeps a member's data out of a *bare* mount point, whose volume isn't mounted.
//!
//! A bare mount point looks like an empty disk. Members could found a second cluster there, and the
//! volume would hide whatever they store. A member knows that a folder needs a volume if
//! `/etc/fstab` lists it, or if a member has seen the volume go, and has left a marker.

mod mounts;

use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

pub use mounts::resolved;
use ringfence_machine::folder::Folder;

use super::paths::{Paths, UNMOUNTED, is_of_data};
use crate::errors::Unmounted;

/// Checks that each volume is mounted that the directory, its `log` or its `snapshots` needs.
/// `used` are the mount points of the volumes on which this process has run.
pub fn expect_mounted(paths: &Paths, used: &[PathBuf]) -> Result<(), Unmounted> {
    let (folders, listed) = (folders(paths), mounts::listed());
    for point in above(&folders) {
        // An outdated line in fstab must not stop a member whose data has always been here.
        let has_data = || folders.iter().find(|folder| folder.starts_with(&point)).is_some_and(|it| holds_data(it));
        let is_listed = listed.contains(&point);
        let is_needed = used.contains(&point) || is_marked(&point) || (is_listed && !has_data());
        if is_needed && is_bare(&point) {
            return Err(Unmounted { point, is_listed });
        }
    }
    Ok(())
}

/// Returns the mount points on which the directory, its `log` and its `snapshots` depend now.
pub fn in_use(paths: &Paths) -> Vec<PathBuf> {
    above(&folders(paths)).into_iter().filter(|point| mounts::is_mounted(point).unwrap_or(false)).collect()
}

/// Leaves the marker in each of these mount points that is bare. A volume hides the marker, which
/// so guards later boots too.
pub fn mark_bare(points: &[PathBuf]) -> io::Result<()> {
    let mut marked = Ok(());
    for point in points.iter().filter(|point| point.exists() && is_bare(point)) {
        marked = marked.and(mark(point));
    }
    marked
}

/// A path that can't be examined counts as mounted, so that the start reports the disk's error.
fn is_bare(point: &Path) -> bool {
    mounts::is_mounted(point).is_ok_and(|is_mounted| !is_mounted)
}

fn mark(point: &Path) -> io::Result<()> {
    let folder = Folder::open(point)?;
    if folder.has(UNMOUNTED)? {
        return Ok(());
    }
    folder.write(UNMOUNTED)?.sync_all()?;
    folder.sync()
}

/// Whether a data directory, a `log` or a `snapshots` has any of a member's data directly in it.
pub fn holds_data(folder: &Path) -> bool {
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_str().is_some_and(is_of_data))
}

/// Another user's file in a shared folder, such as `/tmp`, doesn't count.
fn is_marked(point: &Path) -> bool {
    let owner = |path: &Path| fs::symlink_metadata(path).ok().map(|found| found.uid());
    let is_trusted = |user| user == 0 || user == rustix::process::geteuid().as_raw() || Some(user) == owner(point);
    owner(&point.join(UNMOUNTED)).is_some_and(is_trusted)
}

fn folders(paths: &Paths) -> [PathBuf; 3] {
    [&paths.directory, &paths.log().folder, &paths.snapshots()].map(|folder| resolved(folder))
}

/// Returns the folders and their ancestors. Each comes before those below it.
fn above(folders: &[PathBuf]) -> BTreeSet<PathBuf> {
    folders.iter().flat_map(|folder| folder.ancestors()).map(Path::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::{
        DataPlace, StartError,
        tests::fixtures::{open_disk, scratch},
    };

    #[test]
    fn a_start_creates_nothing_below_a_marked_mount_point() {
        for part in ["", "log", "snapshots"] {
            let home = scratch();
            let (data, point) = (home.path().join("data"), resolved(&home.path().join("volume")));
            let link = if part.is_empty() { data.clone() } else { data.join(part) };
            fs::create_dir_all(link.parent().unwrap()).and(fs::create_dir(&point)).unwrap();
            symlink(point.join("ringfence"), link).unwrap();
            mark(&point).unwrap();
            let refusal = open_disk(1, DataPlace::Directory(data.clone())).map(drop).unwrap_err();
            assert!(matches!(&refusal, StartError::Unmounted(bare) if bare.point == point), "{refusal}");
            assert!(!point.join("ringfence").exists() && !data.join("lock").exists(), "{part}");

            fs::remove_file(point.join(UNMOUNTED)).and(fs::create_dir(point.join("ringfence"))).unwrap();
            open_disk(1, DataPlace::Directory(data)).unwrap();
        }
    }
}
