//! Makes a process wait for its volumes, and for a folder that has left its path, before it starts
//! its member. A missing volume is an outage, and never a new cluster.

use std::{
    io,
    path::{Path, PathBuf},
};

use ringfence_machine::folder::Folder;

use crate::storage::{
    held::Held,
    paths::{MEMBER, Paths, is_of_data},
    repair::{home::write_member_file, member_file::MemberFile},
    volumes,
};

/// The data that a member expects at its next start. This holds no folder open, so that an operator
/// can check or detach the volume. Its calls block.
#[derive(Clone, Debug)]
pub struct Expected {
    paths: Paths,
    /// The mount points that the member has used.
    volumes: Vec<PathBuf>,
    /// The path that must hold data again, because the member's folder has left it.
    folder: Option<PathBuf>,
    /// The member file for an empty folder that stands in for the directory.
    member_file: Option<Vec<u8>>,
    has_lost_data: bool,
}

impl Expected {
    /// Returns what a process expects that hasn't run its member yet.
    pub fn at(directory: &Path) -> Self {
        let paths = Paths::new(directory);
        Self { paths, volumes: Vec::new(), folder: None, member_file: None, has_lost_data: false }
    }

    /// Returns what a member expects that ends now, and leaves the markers if its data has gone.
    pub(super) fn after(held: &Held, member_file: &MemberFile) -> Self {
        let mut expected = Self { volumes: held.volumes.clone(), ..Self::at(&held.paths.directory) };
        let Err(displaced) = held.expect_in_place() else { return expected };
        let own = held.with_own(&displaced.path, |own| (own.is_deleted(), own.names()));
        // A folder that can't be listed may be on a volume that has failed.
        let has_data = |names: io::Result<Vec<String>>| names.map_or(true, |all| all.iter().any(|it| is_of_data(it)));
        let exists = own.is_some_and(|(is_deleted, names)| !is_deleted && has_data(names));
        let bare = volumes::expect_mounted(&held.paths, &held.volumes).err();
        let is_unmounted = bare.is_some_and(|bare| volumes::resolved(&displaced.path).starts_with(bare.point));
        expected.has_lost_data = is_unmounted || (exists && !volumes::holds_data(&displaced.path));
        if expected.has_lost_data {
            expected.folder = exists.then_some(displaced.path);
            expected.member_file = member_file.of_empty_directory();
            expected.review();
        }
        expected
    }

    /// Whether the member's volume or folder had gone when the member ended.
    pub fn has_lost_data(&self) -> bool {
        self.has_lost_data
    }

    /// Leaves the markers that make a later process as careful as this one. Returns the reason why
    /// the member must not start yet.
    pub fn review(&self) -> Option<String> {
        let bare = volumes::expect_mounted(&self.paths, &self.volumes).err();
        let empty = self.folder.as_ref().filter(|folder| !volumes::holds_data(folder));
        let mut marked = volumes::mark_bare(&self.volumes);
        if empty == Some(&self.paths.directory) && self.paths.directory.exists() {
            marked = marked.and(self.forbid_founding());
        }
        // A volume inside the missing folder has gone with it, and isn't the cause.
        let reason = match bare.filter(|bare| bare.point.exists() || empty.is_none()) {
            Some(bare) => bare.to_string(),
            None => format!(
                "{}: the member's own folder has left this path, and no data is there now. Put that folder back. If it \
                 is lost for good, restart the member, and the others send it everything",
                empty?.display()
            ),
        };
        Some(match marked {
            Ok(()) => reason,
            Err(error) => format!("{reason}. No marker can be left there ({error}), so a restart would forget this"),
        })
    }

    fn forbid_founding(&self) -> io::Result<()> {
        let root = Folder::open(&self.paths.directory)?;
        // The right folder may have returned just now.
        if self.member_file.is_none() || root.names()?.iter().any(|name| name == MEMBER || is_of_data(name)) {
            return Ok(());
        }
        write_member_file(&root, self.member_file.as_deref())
    }
}
