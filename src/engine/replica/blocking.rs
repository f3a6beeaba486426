//! Runs blocking work without blocking other tasks.

use std::io;

/// Runs `work` on tokio's pool of blocking threads.
///
/// # Errors
/// If the work panicked.
#[cfg(not(madsim))]
pub async fn blocking<F, T>(work: F) -> io::Result<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    // Callers with the same result type then share one copy of tokio's task code.
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)
}

/// The simulation has only one thread, but it lets time pass before and after `work`.
///
/// # Errors
/// Never fails.
#[cfg(madsim)]
pub async fn blocking<F, T>(work: F) -> io::Result<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    Ok(ringfence_probes::delays::on_thread(work).await)
}
