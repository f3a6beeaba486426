//! Finds this process's memory limit: the machine's memory, or its cgroup's limit if that is lower.

use std::path::{Path, PathBuf};

/// Returns the limit in bytes. Returns `None` if the system doesn't report one, and always in the
/// simulation.
pub fn limit() -> Option<u64> {
    if cfg!(madsim) {
        return None;
    }
    let read = |path: &Path| std::fs::read_to_string(path).ok();
    let [machine, groups, mounts] = ["/proc/meminfo", "/proc/self/cgroup", "/proc/self/mountinfo"]
        .map(|path| read(Path::new(path)).unwrap_or_default());
    [physical(&machine).or_else(of_pages), of_groups(&groups, &mounts, read)].into_iter().flatten().min()
}

/// Asks libc. `/proc` comes first, because some containers report their limit only there.
#[allow(unsafe_code, reason = "`nix` offers this value only on Linux")]
fn of_pages() -> Option<u64> {
    // SAFETY: `sysconf` takes any number, and touches none of our memory.
    let value = |name| u64::try_from(unsafe { libc::sysconf(name) }).ok();
    value(libc::_SC_PHYS_PAGES)?.checked_mul(value(libc::_SC_PAGESIZE)?)
}

fn physical(meminfo: &str) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = total.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

/// Returns the smallest memory limit of the cgroups, v1 or v2, that contain this process.
///
/// `groups` lists the process's cgroups, and `mounts` says where their files are mounted. In a
/// container the two paths differ, because the container mounts only part of the cgroup tree.
fn of_groups(groups: &str, mounts: &str, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let group = |controller: &str| {
        groups.lines().find_map(|line| {
            let (_, rest) = line.split_once(':')?;
            let (controllers, path) = rest.split_once(':')?;
            controllers.split(',').any(|name| name == controller).then_some(path)
        })
    };
    let limits = mounts.lines().filter_map(|line| {
        let (before, after) = line.split_once(" - ")?;
        let mut before = before.split(' ').skip(3);
        let (root, mounted) = (before.next()?, Path::new(before.next()?));
        let mut after = after.split(' ');
        let (kind, options) = (after.next()?, after.nth(1)?);
        let (path, files) = match kind {
            "cgroup2" => (group("")?, &["memory.max", "memory.high"][..]),
            "cgroup" if options.split(',').any(|option| option == "memory") => {
                (group("memory")?, &["memory.limit_in_bytes"][..])
            }
            _ => return None,
        };
        let below = Path::new(path).strip_prefix(root).unwrap_or(Path::new(""));
        let own: PathBuf = mounted.join(below);
        let levels = own.ancestors().take_while(|level| level.starts_with(mounted));
        // Without a limit, cgroup v2 reports `max`, which fails to parse and is skipped. cgroup v1
        // reports a huge number.
        let set = levels.flat_map(|level| files.iter().map(|file| level.join(file)).collect::<Vec<_>>());
        set.filter_map(|file| read(&file)?.trim().parse::<u64>().ok()).min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the limit that these fake files give.
    fn found(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        of_groups(groups, mounts, |path| {
            files.iter().find(|(name, _)| Path::new(name) == path).map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn the_memory_is_known_without_proc() {
        assert!(of_pages().unwrap() >= limit().unwrap() / 2);
    }

    #[test]
    fn physical_memory_is_read_from_meminfo() {
        assert_eq!(physical("MemTotal:       24689764 kB\nMemFree: 1 kB\n"), Some(24_689_764 * 1024));
        assert_eq!(physical(""), None);
    }

    #[test]
    fn a_service_gets_the_smallest_limit_of_its_cgroup_ancestors() {
        let mounts = "25 30 0:23 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
        let files = [
            ("/sys/fs/cgroup/system.slice/ringfenced.service/memory.max", "max\n"),
            ("/sys/fs/cgroup/system.slice/ringfenced.service/memory.high", "3000\n"),
            ("/sys/fs/cgroup/system.slice/memory.max", "2000\n"),
            ("/sys/fs/cgroup/other/memory.max", "1000\n"),
        ];
        assert_eq!(found("0::/system.slice/ringfenced.service\n", mounts, &files), Some(2000));
        assert_eq!(found("0::/\n", mounts, &files), None);
    }

    #[test]
    fn a_container_has_its_own_limit() {
        let second = "600 599 0:30 / /sys/fs/cgroup ro,nosuid - cgroup2 cgroup rw\n";
        assert_eq!(found("0::/\n", second, &[("/sys/fs/cgroup/memory.max", "512\n")]), Some(512));
        let first = "40 35 0:33 /docker/abc /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n\
                     41 35 0:34 /docker/abc /sys/fs/cgroup/cpu ro - cgroup cgroup rw,cpu\n";
        let files = [("/sys/fs/cgroup/memory/memory.limit_in_bytes", "256\n")];
        assert_eq!(found("5:cpu:/docker/abc\n4:memory:/docker/abc\n0::/docker/abc\n", first, &files), Some(256));
    }
}
