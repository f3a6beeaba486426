//! The guard is a second process that stops this program's commands when this program can't.
//!
//! This program, the *holder*, tells the guard over a pipe when each command's lease ends, and
//! which orphans it has adopted. The guard has its own process group, so no terminal and no shell
//! signals it.
//!
//! | The guard sees | It does |
//! |---|---|
//! | The pipe closes | Kills all processes of all commands, and exits |
//! | A command's deadline passes | Kills that command's processes |
//!
//! `watch` is the holder's side, `link` starts the guard, and `process` runs in it.

mod link;
mod message;
mod process;
mod watch;

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

pub use self::link::{aim_kill_switch, dismiss, id, start_early};
pub use self::process::{VERB, run};
pub use self::watch::Watch;

/// Reads a clock that all processes share, and that runs while the machine is suspended.
fn now() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    clock_gettime(clock).try_into().unwrap_or_default()
}
