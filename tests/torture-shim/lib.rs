//! A library that the torture test preloads into a server, to replace libc's sync and wall clock
//! functions. The library can delay or fail syncs, and shift the clock. An environment variable
//! names a control file. Without that file, the library changes neither. It also has [`naps`].
//!
//! The control file holds three little-endian 64-bit numbers:
//!
//! 1. the delay to add to each sync, in microseconds;
//! 2. 1 if syncs should fail, otherwise 0;
//! 3. how far the wall clock is ahead, in milliseconds.
//!
//! Each replaced function reads the file on every call, so a change applies at once.

#![allow(unsafe_code, reason = "there is no safe way to replace libc's functions and make system calls")]

mod naps;

use std::{
    ffi::{c_int, c_long},
    sync::atomic::{AtomicI32, Ordering},
};

use libc::{clockid_t, timespec};

/// The variable that names the control file.
const VARIABLE: &std::ffi::CStr = c"TORTURE_CONTROL";
const NOT_OPENED: c_int = -2;
const NANOSECONDS: i64 = 1_000_000_000;

/// The contents of the control file.
#[derive(Clone, Copy, Default)]
struct Wanted {
    delay_us: i64,
    fails: bool,
    ahead_ms: i64,
}

/// Reads the control file. This function must not allocate, because the allocator itself may be
/// calling it through `clock_gettime`.
fn wanted() -> Wanted {
    static FILE: AtomicI32 = AtomicI32::new(NOT_OPENED);
    let mut file = FILE.load(Ordering::Relaxed);
    if file == NOT_OPENED {
        // SAFETY: if the environment variable is set, its value is a C string, and nothing in this
        // program changes the environment.
        file = unsafe {
            let name = libc::getenv(VARIABLE.as_ptr());
            if name.is_null() { -1 } else { libc::open(name, libc::O_RDONLY | libc::O_CLOEXEC) }
        };
        FILE.store(file, Ordering::Relaxed);
    }
    let mut bytes = [0u8; 24];
    // SAFETY: the buffer has `bytes.len()` writable bytes.
    let read = unsafe { libc::pread(file, bytes.as_mut_ptr().cast(), bytes.len(), 0) };
    if file < 0 || read != 24 {
        return Wanted::default();
    }
    let number = |place: usize| {
        let mut eight = [0; 8];
        eight.copy_from_slice(&bytes[place..place + 8]);
        i64::from_le_bytes(eight)
    };
    Wanted { delay_us: number(0), fails: number(8) == 1, ahead_ms: number(16) }
}

/// Waits for the delay, and then syncs or fails.
fn sync(call: c_long, file: c_int) -> c_int {
    let wanted = wanted();
    if wanted.delay_us > 0 {
        let time = timespec { tv_sec: wanted.delay_us / 1_000_000, tv_nsec: wanted.delay_us % 1_000_000 * 1000 };
        // SAFETY: `time` is valid, and the pointer for the remaining time may be null.
        unsafe { libc::nanosleep(&raw const time, std::ptr::null_mut()) };
    }
    if wanted.fails {
        // SAFETY: every thread has its own valid `errno`.
        unsafe { *libc::__errno_location() = libc::EIO };
        return -1;
    }
    // SAFETY: the system call takes only a file descriptor.
    unsafe { libc::syscall(call, file) as c_int }
}

/// Replaces libc's `fsync`, with the delay or failure that the control file asks for.
#[unsafe(no_mangle)]
pub extern "C" fn fsync(file: c_int) -> c_int {
    sync(libc::SYS_fsync, file)
}

/// Replaces libc's `fdatasync`, with the delay or failure that the control file asks for.
#[unsafe(no_mangle)]
pub extern "C" fn fdatasync(file: c_int) -> c_int {
    sync(libc::SYS_fdatasync, file)
}

/// Replaces libc's `clock_gettime`, and shifts the wall clock as the control file says.
///
/// # Safety
/// As for libc's function, `time` must be null or point to a writable `timespec`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    // SAFETY: the caller guarantees valid arguments.
    let got = unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) as c_int };
    if got == 0 && clock == libc::CLOCK_REALTIME && !time.is_null() {
        let ahead = wanted().ahead_ms;
        // SAFETY: `time` isn't null, and the kernel has just written it.
        let time = unsafe { &mut *time };
        let nanoseconds = time.tv_nsec + ahead % 1000 * 1_000_000;
        time.tv_sec += ahead / 1000 + nanoseconds.div_euclid(NANOSECONDS);
        time.tv_nsec = nanoseconds.rem_euclid(NANOSECONDS);
    }
    got
}
