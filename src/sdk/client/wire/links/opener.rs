//! Opens links to a member, and remembers whether the member supports links.

use std::{fmt, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use ringfence_link::{Kind, Wire};
use tokio::time::Instant;
use tonic::Status;

/// Bounds of the pause before the client checks again whether a member supports links. A link can
/// fail because the member was stopping or starting, runs an older version, or is behind an
/// HTTP-only proxy.
const RECHECK_PAUSE_MIN: Duration = Duration::from_secs(1);
const RECHECK_PAUSE_MAX: Duration = Duration::from_secs(60);

/// Dials a link of this kind. Returns `None` if the member doesn't support links, and an error if
/// it is unreachable.
type Dial = dyn Fn(Kind) -> BoxFuture<'static, Result<Option<Box<dyn Wire>>, Status>> + Send + Sync;

pub(super) struct Opener {
    dial: Box<Dial>,
    /// Set while the member is known not to support links.
    missing: Mutex<Option<Missing>>,
}

#[derive(Clone, Copy, Debug)]
struct Missing {
    recheck_at: Instant,
    pause: Duration,
}

impl Missing {
    fn after(pause: Duration) -> Self {
        Self { recheck_at: Instant::now() + pause, pause }
    }
}

impl Opener {
    pub(super) fn new(
        dial: impl Fn(Kind) -> BoxFuture<'static, Result<Option<Box<dyn Wire>>, Status>> + Send + Sync + 'static,
    ) -> Self {
        Self { dial: Box::new(dial), missing: Mutex::default() }
    }

    /// Opens a link. Returns `None` if the caller must use gRPC, and an error if the member is
    /// unreachable.
    pub(super) async fn open(self: &Arc<Self>, kind: Kind) -> Result<Option<Box<dyn Wire>>, Status> {
        if !self.has_links() {
            return Ok(None);
        }
        let wire = (self.dial)(kind).await?;
        if wire.is_none() {
            self.missing.lock().get_or_insert_with(|| Missing::after(RECHECK_PAUSE_MIN));
        }
        Ok(wire)
    }

    /// Whether the last dial found no links. Starts no recheck.
    pub(super) fn found_none(&self) -> bool {
        self.missing.lock().is_some()
    }

    /// Returns false while the member is known not to support links. Rechecks run in the
    /// background, because a proxy that never answers would otherwise delay a call by a second.
    /// Must be called within the runtime.
    pub(super) fn has_links(self: &Arc<Self>) -> bool {
        {
            let mut missing = self.missing.lock();
            match &mut *missing {
                None => return true,
                Some(Missing { recheck_at, .. }) if Instant::now() < *recheck_at => return false,
                Some(known) => *known = Missing::after((known.pause * 2).min(RECHECK_PAUSE_MAX)),
            }
        }
        let opener = Arc::clone(self);
        tokio::spawn(async move {
            if let Ok(Some(_)) = (opener.dial)(Kind::Calls).await {
                *opener.missing.lock() = None;
            }
        });
        false
    }
}

impl fmt::Debug for Opener {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Opener").field("missing", &self.missing).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

    use futures::FutureExt as _;
    use tokio::{io::duplex, time::advance};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn link_support_is_rechecked_without_delaying_calls() {
        let (upgraded, dialled) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let opener = Arc::new(Opener::new({
            let (upgraded, dialled) = (upgraded.clone(), dialled.clone());
            move |_| {
                dialled.fetch_add(1, Ordering::Relaxed);
                let wire = upgraded.load(Ordering::Relaxed).then(|| -> Box<dyn Wire> { Box::new(duplex(1).0) });
                async { Ok(wire) }.boxed()
            }
        }));
        assert!(opener.open(Kind::Calls).await.unwrap().is_none());
        assert!(opener.open(Kind::Watches).await.unwrap().is_none());
        assert_eq!(dialled.swap(0, Ordering::Relaxed), 1, "it is known by now");
        let mut pauses = Vec::new();
        let mut since = Instant::now();
        while pauses.len() < 8 {
            advance(RECHECK_PAUSE_MIN).await;
            assert!(opener.open(Kind::Calls).await.unwrap().is_none(), "no call waits for a link");
            tokio::task::yield_now().await;
            if dialled.swap(0, Ordering::Relaxed) > 0 {
                pauses.push(since.elapsed().as_secs());
                since = Instant::now();
            }
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        upgraded.store(true, Ordering::Relaxed);
        advance(RECHECK_PAUSE_MAX).await;
        assert!(opener.open(Kind::Calls).await.unwrap().is_none());
        tokio::task::yield_now().await;
        assert!(opener.open(Kind::Calls).await.unwrap().is_some());
    }
}
