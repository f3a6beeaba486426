//! Reads how this process handles a signal, which neither `nix` nor `rustix` offers.

use std::{ffi::c_int, mem, ptr};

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
}
