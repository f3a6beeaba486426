//! Work that blocks a thread, beside the tasks of everybody else.

use std::io;

/// Runs it on a thread of its own; inline in a simulation, which has no other.
///
/// # Errors
/// If the work panicked.
#[cfg(not(madsim))]
pub async fn blocking<F, T>(work: F) -> io::Result<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)
}

/// Runs it on a thread of its own; inline in a simulation, which has no other.
///
/// # Errors
/// None here.
#[cfg(madsim)]
#[allow(clippy::unused_async, reason = "the same signature as the real one")]
pub async fn blocking<F, T>(work: F) -> io::Result<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    Ok(work())
}
