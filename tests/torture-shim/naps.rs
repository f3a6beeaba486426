//! Puts the running thread to sleep at random instructions, as a busy machine would. That widens
//! the gaps in which other threads can see its work half done.

use std::{
    ffi::{CStr, c_int},
    ptr,
    sync::atomic::{AtomicI32, Ordering},
};

/// The variable that switches naps on. It names a file, which gets one byte for each nap.
const VARIABLE: &CStr = c"TORTURE_NAPS";
/// The process's CPU time between two naps.
const EVERY: libc::timeval = libc::timeval { tv_sec: 0, tv_usec: 10_000 };
/// A nap lasts up to 255 times this long, which is enough for several requests.
const UNIT_NS: i64 = 200_000;

static TALLY: AtomicI32 = AtomicI32::new(-1);

#[used]
#[unsafe(link_section = ".init_array")]
static AT_LOAD: extern "C" fn() = start;

extern "C" fn start() {
    // SAFETY: the process has no other thread yet, and all pointers are valid or may be null.
    unsafe {
        let name = libc::getenv(VARIABLE.as_ptr());
        if name.is_null() {
            return;
        }
        TALLY.store(libc::open(name, libc::O_WRONLY | libc::O_APPEND | libc::O_CLOEXEC), Ordering::Relaxed);
        // The kernel sends this timer's signal to the thread that is running.
        libc::signal(libc::SIGPROF, nap as *const () as libc::sighandler_t);
        let timer = libc::itimerval { it_interval: EVERY, it_value: EVERY };
        libc::syscall(libc::SYS_setitimer, libc::ITIMER_PROF, &raw const timer, ptr::null_mut::<libc::itimerval>());
    }
}

extern "C" fn nap(_signal: c_int) {
    let mut units = 0u8;
    // SAFETY: these are plain system calls on local values, and the thread gets its `errno` back.
    unsafe {
        let errno = *libc::__errno_location();
        libc::syscall(libc::SYS_getrandom, &raw mut units, 1usize, 0);
        libc::write(TALLY.load(Ordering::Relaxed), (&raw const units).cast(), 1);
        let time = libc::timespec { tv_sec: 0, tv_nsec: i64::from(units) * UNIT_NS };
        libc::nanosleep(&raw const time, ptr::null_mut());
        *libc::__errno_location() = errno;
    }
}
