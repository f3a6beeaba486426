//! Asks the system for a signal's handler. Python's `signal.getsignal` misses a handler that C code
//! has installed, as uWSGI, gevent's event loop and libraries written in Go do.

use std::ffi::c_int;

use pyo3::prelude::*;

unsafe extern "C" {
    // PyO3 declares the result as a function pointer, which can't hold `SIG_DFL`.
    fn PyOS_getsig(number: c_int) -> usize;
}

/// Returns the address of the signal's handler, or the value of `SIG_DFL` or `SIG_IGN`.
#[pyfunction]
pub fn signal_action(number: c_int) -> usize {
    // SAFETY: the call only reads the handler, and returns `SIG_ERR` for an unknown signal.
    unsafe { PyOS_getsig(number) }
}
