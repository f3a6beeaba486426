//! The server's allocator.

/// mimalloc: what many clients write and read is small, and is freed by other threads than took it.
/// Figures in `docs/performance.md`.
pub use mimalloc::MiMalloc as Allocator;

/// Gives freed memory back to the system now. The allocator does so by itself only while more is
/// freed, and so keeps what a start needed once for as long as little happens. Takes some
/// milliseconds at most.
pub fn give_back() {
    // SAFETY: it may be called at any time, by any thread.
    #[allow(unsafe_code, reason = "the allocator is written in C")]
    unsafe {
        libmimalloc_sys::mi_collect(true);
    }
}
