//! Reads the whole body of a plain HTTP request, within limits on its size, time and memory.

use std::sync::{Arc, LazyLock};

use axum::body::Body;
use bytes::Bytes;
use futures::StreamExt;
use http_body::Body as _;
use tokio::{sync::Semaphore, time::timeout};

use crate::{
    budget::{Budget, Buffer},
    limits::{BODY_TIMEOUT, UNREAD_BYTES_MAX},
};

/// The memory for all bodies that are still arriving.
static ARRIVING: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Arc::new(Semaphore::new(UNREAD_BYTES_MAX)));

/// Why a body wasn't read.
#[derive(Debug)]
pub enum Unread {
    /// It has more bytes than the caller accepts.
    TooLarge,
    /// It didn't end within [`BODY_TIMEOUT`].
    TooSlow,
    /// Other bodies have taken the memory. The client may retry.
    Overloaded,
    /// The connection broke.
    Broken(axum::Error),
}

/// Reads a body of at most `bytes_max`.
///
/// # Errors
/// See [`Unread`].
pub async fn read(body: Body, bytes_max: usize) -> Result<Bytes, Unread> {
    let budget = Budget::new(ARRIVING.clone(), UNREAD_BYTES_MAX);
    timeout(BODY_TIMEOUT, read_within(body, bytes_max, budget)).await.unwrap_or(Err(Unread::TooSlow))
}

async fn read_within(body: Body, bytes_max: usize, budget: Budget) -> Result<Bytes, Unread> {
    let expected = body.size_hint().exact().and_then(|bytes| usize::try_from(bytes).ok());
    let capacity_max = bytes_max.min(expected.unwrap_or(bytes_max));
    let mut pieces = body.into_data_stream();
    let mut whole = Some(Buffer::new(budget));
    let mut bytes = 0;
    while let Some(piece) = pieces.next().await {
        let piece = piece.map_err(Unread::Broken)?;
        bytes += piece.len();
        if bytes > bytes_max {
            return Err(Unread::TooLarge);
        }
        // Without memory, still read to the end. A client that is cut off misses the answer.
        whole.take_if(|whole| !whole.add(&piece, capacity_max));
    }
    whole.map(|mut whole| whole.take()).ok_or(Unread::Overloaded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_body_needs_room_in_the_budget_until_it_has_arrived() {
        let budget = Budget::alone(40_000);
        let read = |bytes| read_within(vec![7; bytes].into(), 50_000, budget.clone());
        assert!(matches!(read(50_001).await, Err(Unread::TooLarge)));
        assert!(matches!(read(50_000).await, Err(Unread::Overloaded)));
        let bodies = [read(30_000).await.unwrap(), read(30_000).await.unwrap()];
        assert_eq!(bodies, [vec![7; 30_000], vec![7; 30_000]]);
    }
}
