//! What this process takes of its machine, under the names that Prometheus' client libraries use.

use std::fs;

use crate::Text;

/// Ticks a second in `/proc`: a constant of Linux' interface, whatever the kernel counts in.
const TICKS_PER_SECOND: f64 = 100.0;

/// Writes the figures to a [text of full names](Text::of_full_names). Systems without `/proc` have
/// none.
pub fn write(text: &mut Text) {
    let read = |name: &str| fs::read_to_string(format!("/proc/self/{name}")).unwrap_or_default();
    let (status, stat, limits) = (read("status"), read("stat"), read("limits"));
    let boot = fs::read_to_string("/proc/stat").unwrap_or_default();
    let bytes = |line: &str| number(&status, line).map(|kib| kib * 1024.0);
    let open_files = fs::read_dir("/proc/self/fd").ok().and_then(|files| u32::try_from(files.count()).ok());
    let started = ticks(&stat, 19).and_then(|after| Some(number(&boot, "btime")? + after));
    let processor_time = ticks(&stat, 11).and_then(|user| Some(user + ticks(&stat, 12)?));
    for (name, kind, help, value) in [
        ("process_resident_memory_bytes", "gauge", "Resident memory size in bytes.", bytes("VmRSS:")),
        ("process_virtual_memory_bytes", "gauge", "Virtual memory size in bytes.", bytes("VmSize:")),
        ("process_cpu_seconds_total", "counter", "Processor time of user and system, in seconds.", processor_time),
        ("process_open_fds", "gauge", "Number of open file descriptors.", open_files.map(f64::from)),
        ("process_max_fds", "gauge", "Maximum number of open file descriptors.", number(&limits, "Max open files")),
        ("process_start_time_seconds", "gauge", "Start of the process, in seconds since 1970.", started),
    ] {
        if let Some(value) = value {
            text.single(name, kind, help, value);
        }
    }
}

/// The first number in the line that begins so.
fn number(lines: &str, beginning: &str) -> Option<f64> {
    let line = lines.lines().find_map(|line| line.strip_prefix(beginning))?;
    line.split_whitespace().next()?.parse().ok()
}

/// A time in `/proc/self/stat`, in seconds, by its place after the program's name, which may hold
/// blanks.
fn ticks(stat: &str, place: usize) -> Option<f64> {
    let (_, fields) = stat.rsplit_once(") ")?;
    let ticks: f64 = fields.split(' ').nth(place)?.parse().ok()?;
    Some(ticks / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_found_by_their_places() {
        let stat = "42 (a b) c) S 1 2 3 4 5 6 7 8 9 10 250 150 13 14 15 16 17 18 1200 20";
        assert_eq!([11, 12, 19].map(|place| ticks(stat, place)), [Some(2.5), Some(1.5), Some(12.0)]);
        assert_eq!(number("VmPeak:\t 9 kB\nVmRSS:\t 7 kB\n", "VmRSS:"), Some(7.0));
        assert_eq!(number("Max open files            1024   2048   files\n", "Max open files"), Some(1024.0));
        assert_eq!(number("Max open files            unlimited\n", "Max open files"), None);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn this_process_has_all_of_them() {
        let mut text = Text::of_full_names();
        write(&mut text);
        let text = text.finish();
        for name in ["resident_memory_bytes", "cpu_seconds_total", "open_fds", "max_fds", "start_time_seconds"] {
            assert!(text.contains(&format!("\nprocess_{name} ")), "{name} is missing in {text}");
        }
    }
}
