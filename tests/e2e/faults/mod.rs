//! Failures of disks, members, networks and clients.

pub mod abuse;
mod bursts;
mod cut_off;
mod damaged_disks;
#[cfg(target_os = "linux")]
mod failing_disk;
mod far_clients;
mod firewall;
mod late_requests;
mod leaks;
mod lost_disks;
mod networks;
mod rolled_back;
mod small_volumes;
mod stalled_watchers;
mod under_load;
mod unreachable;
