//! Keeps a member from starting empty beside data that an operator has put in the wrong place.
//!
//! If that happened on all members, they would found a new cluster without their locks and keys.

use std::{
    collections::VecDeque,
    fs,
    path::{Path, PathBuf},
};

use super::directory::OF_VOLUMES;
use crate::{
    StartError,
    storage::{
        paths::{OWN, Paths},
        snapshots::SUFFIX,
    },
};

/// The most names that a search examines, so that it ends even in a huge or circular tree.
const NAMES_MAX: usize = 10_000;
/// The extensions of files that operators keep beside the data: configuration, certificates, and
/// the server's output.
const COMPANIONS: [&str; 21] = [
    "toml", "conf", "cnf", "env", "json", "yaml", "yml", "sh", "pem", "crt", "cert", "csr", "srl", "key", "pub",
    "jwks", "log", "jsonl", "out", "err", "pid",
];

/// Checks a data directory that holds no data of its own. `founds` says whether files that aren't a
/// member's count too, such as an archive, a backup or etcd's data.
pub fn expect_none(directory: &Path, founds: bool) -> Result<(), StartError> {
    let path = directory.to_owned();
    if let Some(found) = member_data(directory) {
        return Err(StartError::Misplaced { path, found });
    }
    match below(directory).into_iter().find(|found| founds && is_strange(found)) {
        Some(found) => Err(StartError::NotEmpty { path, found }),
        None => Ok(()),
    }
}

/// Finds a member's files below this directory, or directly above it.
pub fn member_data(directory: &Path) -> Option<PathBuf> {
    let above = directory.parent().map(Path::to_owned);
    let is_data = |path: &PathBuf| {
        let paths = Paths::new(path);
        paths.log().db().is_file() || paths.marker().is_file() || (name(path).ends_with(SUFFIX) && path.is_file())
    };
    below(directory).into_iter().chain(above).find(is_data)
}

/// Lists the paths below a data directory that neither the member nor the volume has made, level by
/// level. It enters no hidden directories, where file systems keep their own snapshots.
fn below(directory: &Path) -> Vec<PathBuf> {
    let (mut found, mut open) = (Vec::new(), VecDeque::from([directory.to_owned()]));
    while let Some(place) = open.pop_front() {
        let entries = fs::read_dir(&place).into_iter().flatten().flatten().take(NAMES_MAX - found.len());
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
        paths.retain(|path| !OF_VOLUMES.contains(&name(path)) && (place != directory || !OWN.contains(&name(path))));
        paths.sort();
        open.extend(paths.iter().filter(|path| !is_hidden(path) && path.is_dir()).cloned());
        found.extend(paths);
    }
    found
}

/// Whether this path may hold data. One that can't be read may.
fn is_strange(path: &Path) -> bool {
    let is_companion = |extension: &str| path.extension().is_some_and(|found| found.eq_ignore_ascii_case(extension));
    match fs::metadata(path) {
        _ if is_hidden(path) => false,
        Ok(found) if found.is_dir() => fs::read_dir(path).is_err(),
        Ok(found) => found.len() > 0 && !COMPANIONS.into_iter().any(is_companion),
        Err(_) => true,
    }
}

fn is_hidden(path: &Path) -> bool {
    name(path).starts_with('.')
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the path that a member names if it finds this file, and its data directory is `d`.
    fn refused(file: &str, founds: bool) -> Option<String> {
        let volume = tempfile::tempdir().unwrap();
        let (file, data) = (volume.path().join(file), volume.path().join("d"));
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "x").unwrap();
        let (StartError::Misplaced { found, .. } | StartError::NotEmpty { found, .. }) =
            expect_none(&data, founds).err()?
        else {
            panic!("another error");
        };
        Some(found.strip_prefix(volume.path()).unwrap().display().to_string())
    }

    #[test]
    fn a_members_files_are_found_at_any_depth_and_one_level_up() {
        for (file, named) in [
            ("d/data/log/db", "d/data"),
            ("d/var/lib/ringfence/log.synced", "d/var/lib/ringfence"),
            ("d/.old/log/db", "d/.old"),
            ("d/1-1.snapshot", "d/1-1.snapshot"),
            ("log/db", ""),
        ] {
            assert_eq!(refused(file, false).as_deref(), Some(named));
        }
    }

    #[test]
    fn other_data_stops_only_a_founder() {
        for file in ["d/today.backup", "d/data.tar.gz", "d/member/snap/db", "d/db"] {
            assert_eq!((refused(file, true).as_deref(), refused(file, false)), (Some(file), None));
        }
    }

    #[test]
    fn configuration_and_the_volumes_own_files_stop_nobody() {
        for file in [
            "d/node.toml",
            "d/tls/ca.PEM",
            "d/lost+found/#12",
            "d/.snapshot/daily/log/db",
            "d/log.new/db",
            "old/log/db",
        ] {
            assert_eq!(refused(file, true), None, "{file}");
        }
    }
}
