//! Asks the operating system where volumes belong, and where they are.

use std::{
    ffi::OsString,
    fs, io,
    os::unix::{ffi::OsStringExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
};

use crate::failure::is_gone;

/// Linux follows this many links in one path.
const LINKS_MAX: u32 = 40;

/// A line of `/proc/self/mountinfo`.
struct Mount {
    id: u64,
    parent: u64,
    device: PathBuf,
    /// The folder of the file system that appears at `point`.
    root: PathBuf,
    point: PathBuf,
}

/// Returns the mount points of `/etc/fstab`, without links in their paths.
pub fn listed() -> Vec<PathBuf> {
    let (points, mounts) = (points_in(&fs::read("/etc/fstab").unwrap_or_default()), table());
    // The kernel's own paths have no links, and a look at another program's volume may hang.
    let is_real = |point: &Path| mounts.iter().any(|mount| mount.point == point);
    points.into_iter().map(|point| if is_real(&point) { point } else { resolved(&point) }).collect()
}

/// Whether a volume or a bind mount is visible at this path, which must have no links.
pub fn is_mounted(path: &Path) -> io::Result<bool> {
    let Some(parent) = path.parent() else { return Ok(true) };
    let device = match fs::metadata(path) {
        Err(error) if is_gone(&error) => return Ok(false),
        found => found?.dev(),
    };
    let is_other_device = device != fs::metadata(parent)?.dev();
    match mount_id(path).zip(mount_id(parent)) {
        // A subvolume of btrfs may be mounted at its own place, but has a device of its own.
        Some((own, above)) => Ok(own != above && (is_other_device || !is_bound_to_itself(&table(), own))),
        // The device shows all but a bind mount.
        None => Ok(is_other_device),
    }
}

/// Follows the links in a path, also if their targets are missing.
pub fn resolved(path: &Path) -> PathBuf {
    follow(&std::path::absolute(path).unwrap_or_else(|_| path.to_owned()), &mut { LINKS_MAX })
}

fn follow(path: &Path, links_left: &mut u32) -> PathBuf {
    let Some(parent) = path.parent() else { return path.to_owned() };
    let parent = follow(parent, links_left);
    let Some(name) = path.file_name() else { return parent.parent().unwrap_or(&parent).to_owned() };
    match fs::read_link(parent.join(name)) {
        Ok(target) if *links_left > 0 => {
            *links_left -= 1;
            follow(&parent.join(target), links_left)
        }
        _ => parent.join(name),
    }
}

#[cfg(target_os = "linux")]
fn mount_id(path: &Path) -> Option<u64> {
    use std::os::fd::AsRawFd as _;

    use rustix::fs::{Mode, OFlags};

    // Such a handle needs no right to read the folder.
    let handle = rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()?;
    let facts = fs::read_to_string(format!("/proc/self/fdinfo/{}", handle.as_raw_fd())).ok()?;
    facts.lines().find_map(|line| line.strip_prefix("mnt_id:"))?.trim().parse().ok()
}

#[cfg(not(target_os = "linux"))]
fn mount_id(_path: &Path) -> Option<u64> {
    None
}

/// Whether a mount shows only the bare folder beneath it. systemd makes such a mount for each
/// folder that a confined service may write.
fn is_bound_to_itself(mounts: &[Mount], id: u64) -> bool {
    let find = |id| mounts.iter().find(|mount| mount.id == id);
    let Some(mount) = find(id) else { return false };
    let Some(parent) = find(mount.parent).filter(|parent| parent.id != id) else { return false };
    let beneath = mount.point.strip_prefix(&parent.point).map(|rest| parent.root.join(rest));
    let shows_the_same = mount.device == parent.device && beneath.is_ok_and(|beneath| beneath == mount.root);
    shows_the_same && (parent.point != mount.point || is_bound_to_itself(mounts, parent.id))
}

fn table() -> Vec<Mount> {
    mounts_in(&fs::read("/proc/self/mountinfo").unwrap_or_default())
}

fn mounts_in(mountinfo: &[u8]) -> Vec<Mount> {
    let number = |field: PathBuf| field.to_str()?.parse().ok();
    let mount = |[id, parent, device, root, point]: [PathBuf; 5]| {
        Some(Mount { id: number(id)?, parent: number(parent)?, device, root, point })
    };
    rows(mountinfo).filter_map(mount).collect()
}

/// Leaves out swap, which has no path, and a folder that is bound to itself to change its options.
fn points_in(fstab: &[u8]) -> Vec<PathBuf> {
    rows(fstab).filter(|[source, point]| point.is_absolute() && point != source).map(|[_, point]| point).collect()
}

/// Returns the first fields of each line that has that many, and is no comment.
fn rows<const FIELDS: usize>(text: &[u8]) -> impl Iterator<Item = [PathBuf; FIELDS]> {
    let lines = text.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii_start().starts_with(b"#"));
    lines.filter_map(|line| {
        let fields = line.split(u8::is_ascii_whitespace).filter(|field| !field.is_empty());
        fields.take(FIELDS).map(unescaped).collect::<Vec<_>>().try_into().ok()
    })
}

/// Both files write a blank as `\040`, and other bytes likewise.
fn unescaped(mut field: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    loop {
        field = match field {
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', rest @ ..] => {
                bytes.push((high - b'0') * 64 + (middle - b'0') * 8 + (low - b'0'));
                rest
            }
            [byte, rest @ ..] => {
                bytes.push(*byte);
                rest
            }
            [] => return OsString::from_vec(bytes).into(),
        };
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::tests::fixtures::scratch;

    #[test]
    fn fstab_lists_the_paths_that_mount_would_read() {
        let fstab = b"# /dev/sda /commented ext4\n  #UUID=1 /indented\n\nincomplete\n/swapfile none swap sw\n\
            /tmp /tmp none bind,noexec\n\tUUID=2\t/my\\040data//\\134\\9/ xfs noauto 0 0\r\nnas:/x /last";
        assert_eq!(points_in(fstab), [Path::new("/my data/\\\\9"), Path::new("/last")]);
    }

    #[test]
    fn only_a_mount_of_the_bare_folder_itself_is_no_volume() {
        let mounts = mounts_in(
            b"1 1 8:1 /@ / rw\n2 1 8:1 /@/a\\040b /a\\040b rw\n3 2 8:1 /@/a\\040b /a\\040b rw\n\
            4 1 8:1 /@/source /bound rw\n5 1 8:2 / /volume rw\n6 5 8:2 / /volume rw\n",
        );
        let found: Vec<u64> = (1..=7).filter(|id| is_bound_to_itself(&mounts, *id)).collect();
        assert_eq!(found, [2, 3]);
    }

    #[test]
    fn links_are_followed_into_missing_folders_and_not_in_circles() {
        let scratch = scratch();
        let home = scratch.path().canonicalize().unwrap();
        fs::create_dir_all(home.join("real/inner")).unwrap();
        symlink("real/inner", home.join("data")).unwrap();
        symlink("../../volume/log", home.join("data/log")).unwrap();
        symlink("circle", home.join("circle")).unwrap();
        assert_eq!(resolved(&home.join("data/log/db")), home.join("volume/log/db"));
        assert_eq!(resolved(&home.join("circle")), home.join("circle"));
        assert!(!is_mounted(&home.join("real")).unwrap() && !is_mounted(&home.join("volume")).unwrap());
        assert!(is_mounted(Path::new("/dev")).unwrap());
    }
}
