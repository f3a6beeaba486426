//! The server's allocator.

/// The global allocator. We use mimalloc, because the server's allocations are small and are often
/// freed by another thread.
pub use mimalloc::MiMalloc as Allocator;

/// Returns freed memory to the operating system now. Takes a few milliseconds at most.
///
/// mimalloc returns memory by itself only while the program keeps freeing memory. Without this
/// call, an idle server would keep all the memory that it needed at startup.
pub fn give_back() {
    mimalloc::collect(true);
}
