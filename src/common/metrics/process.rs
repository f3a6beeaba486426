//! This process's use of memory, CPU and files, under the names that Prometheus' libraries use.

use crate::Text;

/// Writes the process metrics to a [collector without a name prefix](Text::of_full_names). They are
/// only available on Linux, outside the simulation.
pub fn write(text: &mut Text) {
    for (name, kind, help, value) in figures().into_iter().flatten() {
        text.single(name, kind, help, value);
    }
}

/// A metric's name, type, help text and value.
type Figure = (&'static str, &'static str, &'static str, f64);

#[cfg(any(not(target_os = "linux"), madsim))]
fn figures() -> Option<Vec<Figure>> {
    None
}

#[cfg(all(target_os = "linux", not(madsim)))]
fn figures() -> Option<Vec<Figure>> {
    use procfs::process::{LimitValue, Process};

    let process = Process::myself().ok()?;
    let stat = process.stat().ok()?;
    let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
    let resident_bytes = (stat.rss * procfs::page_size()) as f64;
    let mut figures = vec![
        ("process_resident_memory_bytes", "gauge", "Resident memory size in bytes.", resident_bytes),
        ("process_virtual_memory_bytes", "gauge", "Virtual memory size in bytes.", stat.vsize as f64),
        (
            "process_cpu_seconds_total",
            "counter",
            "User and system CPU time in seconds.",
            seconds(stat.utime + stat.stime),
        ),
    ];
    if let Ok(open) = process.fd_count() {
        figures.push(("process_open_fds", "gauge", "Number of open file descriptors.", open as f64));
    }
    if let Ok(LimitValue::Value(max)) = process.limits().map(|limits| limits.max_open_files.soft_limit) {
        figures.push(("process_max_fds", "gauge", "Maximum number of open file descriptors.", max as f64));
    }
    if let Ok(boot) = procfs::boot_time_secs() {
        let started = boot as f64 + seconds(stat.starttime);
        figures.push(("process_start_time_seconds", "gauge", "Start of the process, in seconds since 1970.", started));
    }
    Some(figures)
}

#[cfg(all(test, target_os = "linux", not(madsim)))]
mod tests {
    use super::*;

    #[test]
    fn this_process_has_every_figure() {
        let mut text = Text::of_full_names();
        write(&mut text);
        let text = text.finish();
        for name in ["resident_memory_bytes", "cpu_seconds_total", "open_fds", "max_fds", "start_time_seconds"] {
            assert!(text.contains(&format!("\nprocess_{name} ")), "{name} is missing in {text}");
        }
    }
}
