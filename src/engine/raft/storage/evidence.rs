//! Moves damaged files into `.damaged`, which has one folder for each finding.
//!
//! Call these functions only for files whose contents have a second copy. A file on another volume
//! must be copied, and is deleted instead if that copy doesn't fit.

use std::{
    fs::File,
    io::{self, ErrorKind},
};

use ringfence_machine::folder::Folder;
use rustix::fs::FileType;

use super::paths::EVIDENCE;

/// Evidence is kept only if this many times its size is free, so that repairs never fill a disk.
pub const TIMES_FREE: u64 = 4;

/// Opens the folder of one finding, and creates it if it is missing.
pub fn folder(root: &Folder, finding: &str) -> io::Result<Folder> {
    root.make_folder(EVIDENCE)?.make_folder(finding)
}

/// Moves each file and folder whose name is `wanted`. The move is durable when this returns.
///
/// # Errors
/// Also if the evidence has a file of that name already.
pub fn keep(from: &Folder, to: &Folder, wanted: &dyn Fn(&str) -> bool) -> io::Result<()> {
    for name in from.names()?.iter().filter(|name| wanted(name)) {
        if from.type_of(name)? == Some(FileType::Directory) {
            let inner = from.folder(name)?.ok_or(ErrorKind::NotFound)?;
            keep(&inner, &to.make_folder(name)?, &|_| true)?;
            from.remove_all(name)?;
        } else {
            keep_file(from, to, name)?;
        }
    }
    to.sync()?;
    from.sync()
}

fn keep_file(from: &Folder, to: &Folder, name: &str) -> io::Result<()> {
    if to.has(name)? {
        let (file, place) = (from.path().join(name), to.path());
        return Err(io::Error::other(format!(
            "{} must move to {}, which has it already",
            file.display(),
            place.display()
        )));
    }
    match from.move_into(name, to) {
        Err(error) if error.kind() == ErrorKind::CrossesDevices => {}
        moved => return moved,
    }
    // The copy gets its name last. So after a crash, the name proves that the original has gone.
    let draft = format!("{name}.part");
    let copied = from.read(name).and_then(|original| copy(original, to, &draft));
    if let Err(error) = &copied {
        tracing::warn!(%error, file = %from.path().join(name).display(), "a damaged file can't be kept");
        to.remove(&draft)?;
    }
    from.remove(name)?;
    // The two volumes lose their last changes independently in a power cut.
    from.sync()?;
    copied.map_or(Ok(()), |()| to.rename(&draft, name))
}

fn copy(mut original: File, to: &Folder, name: &str) -> io::Result<()> {
    let found = original.metadata()?;
    if to.free_bytes()? / TIMES_FREE < found.len() {
        return Err(ErrorKind::StorageFull.into());
    }
    let mut copy = to.create_private(name)?;
    io::copy(&mut original, &mut copy)?;
    copy.sync_all()?;
    to.sync()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixtures::scratch;

    #[test]
    fn a_failed_move_within_a_volume_is_an_error() {
        let directory = scratch();
        let from = Folder::open(directory.path()).unwrap();
        let to = from.make_folder("evidence").unwrap();
        std::fs::write(directory.path().join("db"), "the only copy").unwrap();
        from.remove_all("evidence").unwrap();
        keep_file(&from, &to, "db").unwrap_err();
        assert!(from.has("db").unwrap());
    }

    #[test]
    fn a_file_is_copied_only_if_it_leaves_most_space_free() {
        let directory = scratch();
        let to = Folder::open(directory.path()).unwrap();
        // The file is sparse, and this handle can't read it, so no mistake fills the disk.
        let large = to.create("large").unwrap();
        large.set_len(to.free_bytes().unwrap() / 2).unwrap();
        let unreadable = File::options().write(true).open(directory.path().join("large")).unwrap();
        assert_eq!(copy(unreadable, &to, "copy").unwrap_err().kind(), ErrorKind::StorageFull);
        std::fs::write(directory.path().join("small"), "evidence").unwrap();
        copy(to.read("small").unwrap(), &to, "copy").unwrap();
        assert_eq!(std::fs::read(directory.path().join("copy")).unwrap(), b"evidence");
    }
}
