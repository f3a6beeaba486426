//! The server's allocator.

/// It is mimalloc, because the server's allocations are small and are often freed by another
/// thread. `docs/performance.md` has the gain.
pub use mimalloc::MiMalloc as Allocator;

/// Returns freed memory to the system now. The allocator does that by itself only while more is
/// being freed, so an idle server would keep the memory that it needed at startup. Takes a few
/// milliseconds at most.
pub fn give_back() {
    // SAFETY: it may be called at any time, by any thread.
    #[allow(unsafe_code, reason = "the allocator is written in C")]
    unsafe {
        libmimalloc_sys::mi_collect(true);
    }
}
