//! Reads and changes how this process handles a signal. Neither `nix` nor `rustix` offers that
//! without `unsafe`.

use std::{
    ffi::c_int,
    io, mem, ptr,
    sync::atomic::{AtomicI32, Ordering},
};

/// A way to handle a signal: the default, ignoring it, or a handler that was installed before.
pub struct Action(libc::sigaction);

#[allow(unsafe_code, reason = "only libc can save a signal's action and restore it")]
impl Action {
    /// The system's default, which for most signals ends or suspends the process.
    pub fn system_default() -> Self {
        Self::plain(libc::SIG_DFL)
    }

    /// Discards the signal.
    pub fn ignore() -> Self {
        Self::plain(libc::SIG_IGN)
    }

    fn plain(sa_sigaction: libc::sighandler_t) -> Self {
        // SAFETY: zeros are a valid `sigaction`.
        Self(libc::sigaction { sa_sigaction, ..unsafe { mem::zeroed() } })
    }

    /// Handles the signal with this number in this way from now on, and returns the earlier way.
    pub fn install(&self, signal: c_int) -> Self {
        let mut earlier = Self::system_default();
        // SAFETY: both pointers are valid. The action has no handler, or one from the kernel.
        unsafe { libc::sigaction(signal, &raw const self.0, &raw mut earlier.0) };
        earlier
    }
}

/// Catches the signal with this number, and stores the id of each sender in `sender`. The id is 0
/// for a terminal, and for a process outside this PID namespace.
#[allow(unsafe_code, reason = "only a signal's handler learns the sender")]
pub fn record_sender(signal: c_int, sender: &'static AtomicI32) -> io::Result<()> {
    // SAFETY: the kernel has filled `info`, and a handler may store to an atomic.
    unsafe { signal_hook_registry::register_sigaction(signal, |info| sender.store(info.si_pid(), Ordering::Relaxed)) }
        .map(drop)
}

/// Whether this process ignores the signal with this number, as it does SIGHUP under `nohup`.
#[allow(unsafe_code, reason = "only libc can read a signal's action without changing it")]
pub fn is_ignored(signal: c_int) -> bool {
    // SAFETY: zeros are a valid `sigaction`. Without a new action, the call only fills `current`.
    unsafe {
        let mut current: libc::sigaction = mem::zeroed();
        libc::sigaction(signal, ptr::null(), &raw mut current) == 0 && current.sa_sigaction == libc::SIG_IGN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rust_program_ignores_broken_pipes_but_never_kill() {
        assert!(is_ignored(libc::SIGPIPE));
        assert!(!is_ignored(libc::SIGKILL));
    }

    #[test]
    fn a_handler_that_was_set_aside_works_again() {
        static SENDER: AtomicI32 = AtomicI32::new(0);
        record_sender(libc::SIGURG, &SENDER).unwrap();
        let handler = Action::ignore().install(libc::SIGURG);
        assert!(is_ignored(libc::SIGURG));
        handler.install(libc::SIGURG);
        let own = rustix::process::getpid();
        rustix::process::kill_process(own, rustix::process::Signal::URG).unwrap();
        assert!((0..60_000).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(1));
            SENDER.load(Ordering::Relaxed) == own.as_raw_pid()
        }));
    }
}
