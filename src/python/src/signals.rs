//! Reads and sets the system's own handlers of signals. Python's `signal.getsignal` misses a
//! handler that C code has installed, as uWSGI, gevent's event loop and libraries written in Go do.

use std::{
    ffi::c_int,
    sync::atomic::{AtomicI32, Ordering},
};

use nix::{
    errno::Errno,
    libc::{self, SIG_DFL, SIGTERM},
};
use pyo3::{ffi, prelude::*};

// PyO3 declares these handlers as function pointers, which can't hold `SIG_DFL`.
unsafe extern "C" {
    fn PyOS_getsig(number: c_int) -> usize;
    fn PyOS_setsig(number: c_int, action: usize) -> usize;
}

/// Returns the address of the signal's handler, or the value of `SIG_DFL` or `SIG_IGN`.
#[pyfunction]
pub fn signal_action(number: c_int) -> usize {
    // SAFETY: the call only reads the handler, and returns `SIG_ERR` for an unknown signal.
    unsafe { PyOS_getsig(number) }
}

/// The process that has installed [`on_sigterm`].
static OWNER: AtomicI32 = AtomicI32::new(0);
/// The pipe that [`on_sigterm`] writes to, or [`TO_PYTHON`].
static PIPE: AtomicI32 = AtomicI32::new(TO_PYTHON);
const TO_PYTHON: c_int = -1;

/// The package's handler of SIGTERM. Unlike one of Python, any thread can install it, and a forked
/// child has the default from its first instruction on.
#[pyclass(frozen, module = "ringfence._native")]
pub struct Sigterm;

#[pymethods]
impl Sigterm {
    /// True unless the program handles or ignores the signal.
    #[staticmethod]
    fn is_free() -> bool {
        [SIG_DFL, own_action()].contains(&signal_action(SIGTERM))
    }

    /// From now on, the signal calls the handler that the caller has just given to Python.
    #[staticmethod]
    fn pass_to_python() {
        install(TO_PYTHON);
    }

    /// From now on, the signal writes a byte to this pipe. Does nothing unless the signal is free.
    #[staticmethod]
    fn pass_to_pipe(pipe: c_int) {
        if Self::is_free() {
            install(pipe);
        }
    }

    /// Restores the default, unless the program has replaced this handler.
    #[staticmethod]
    fn give_back() {
        if signal_action(SIGTERM) == own_action() {
            // SAFETY: the default is a valid action.
            unsafe { PyOS_setsig(SIGTERM, SIG_DFL) };
        }
        // C code may have saved this handler. If it restores that later, it must get the default.
        OWNER.store(0, Ordering::SeqCst);
    }

    /// Ends the process by the signal.
    #[staticmethod]
    fn end_process() {
        raise_default();
        // SAFETY: the call takes no pointer. It is reached in PID 1, which the default doesn't end.
        unsafe { libc::_exit(128 + SIGTERM) }
    }
}

fn own_action() -> usize {
    on_sigterm as *const () as usize
}

fn install(pipe: c_int) {
    OWNER.store(std::process::id().cast_signed(), Ordering::SeqCst);
    PIPE.store(pipe, Ordering::SeqCst);
    // SAFETY: the address is that of a handler, which makes only async-signal-safe calls.
    unsafe { PyOS_setsig(SIGTERM, own_action()) };
}

fn raise_default() {
    // SAFETY: these calls take no pointers, and are async-signal-safe.
    unsafe {
        PyOS_setsig(SIGTERM, SIG_DFL);
        libc::kill(libc::getpid(), SIGTERM);
    }
}

extern "C" fn on_sigterm(number: c_int) {
    let errno = Errno::last_raw();
    match PIPE.load(Ordering::SeqCst) {
        _ if OWNER.load(Ordering::SeqCst) != std::process::id().cast_signed() => raise_default(),
        // SAFETY: Python documents this call as async-signal-safe, and as needing no GIL.
        TO_PYTHON => _ = unsafe { ffi::PyErr_SetInterruptEx(number) },
        // SAFETY: the buffer has one byte.
        pipe => _ = unsafe { libc::write(pipe, [0_u8].as_ptr().cast(), 1) },
    }
    Errno::set_raw(errno);
}
