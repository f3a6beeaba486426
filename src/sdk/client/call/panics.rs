//! Keeps a background task's panic from ending a part of the client in silence. The application's
//! code runs in those tasks too: its `tracing` subscriber, and its source of trace contexts.

use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;

use super::error::{Error, Result};

/// Runs a task's work, and turns a panic into an error. The panic hook has reported the details.
pub(crate) async fn caught<T>(work: impl Future<Output = T>) -> Result<T> {
    // A panic must fail a simulation.
    if cfg!(madsim) {
        return Ok(work.await);
    }
    let panicked = |_| Error::Unavailable { message: "a background task of the client has panicked".to_owned() };
    AssertUnwindSafe(work).catch_unwind().await.map_err(panicked)
}
