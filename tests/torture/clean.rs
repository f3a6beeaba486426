//! Removes a run's processes, networks and mounts, however the run ended. It finds them by the
//! run's name or directory, so it touches nothing else.

use std::{fs, path::Path};

use ringfence_cluster::Process;
use rustix::process::Signal;

use crate::{disks, net};

/// Kills a run's processes, unmounts its disks, and removes its networks. The run's directory is
/// kept.
pub fn clean(name: &str, directory: &Path) {
    for file in pid_files(directory) {
        if let Some(process) = Process::load(&file) {
            drop(process.signal(Signal::KILL));
        }
    }
    networks(name);
    disks::unmount_below(directory);
}

/// Kills the processes in a run's networks, and removes the networks.
pub fn networks(name: &str) {
    if net::why_not().is_some() {
        return;
    }
    for pid in net::processes(name) {
        // Killing is safe: every process in these networks was started by this run.
        if let Some(process) = Process::of(pid) {
            drop(process.signal(Signal::KILL));
        }
    }
    net::remove(name);
}

/// The pid files of all rounds: `ROUND/nodeN/pid`.
fn pid_files(directory: &Path) -> Vec<std::path::PathBuf> {
    let below = |directory: &Path| {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        entries.map(|entry| entry.path()).collect::<Vec<_>>()
    };
    let nodes = below(directory).into_iter().flat_map(|round| below(&round));
    nodes.map(|node| node.join("pid")).filter(|file| file.is_file()).collect()
}
