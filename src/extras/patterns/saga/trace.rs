//! One trace for each run, across its steps and workers (W3C Trace Context).

use std::{cell::RefCell, future::poll_fn, pin::pin, sync::Arc};

use ringfence_client::KeyValue;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

thread_local! {
    static CURRENT: RefCell<Option<Arc<str>>> = const { RefCell::new(None) };
}

/// The `traceparent` of the saga run that the calling code is part of, if any.
///
/// Pass this function to `ClientBuilder::traceparent`. The run's trace then includes the cluster's
/// spans for writing the run's records, and for the requests that the run's steps send.
pub fn current_traceparent() -> Option<String> {
    CURRENT.with_borrow(|current| current.as_deref().map(str::to_owned))
}

/// Runs the future so that [`current_traceparent`] returns `traceparent` during each poll.
pub(super) async fn scope<T>(traceparent: String, future: impl Future<Output = T>) -> T {
    struct Restore(Option<Arc<str>>);
    impl Drop for Restore {
        fn drop(&mut self) {
            CURRENT.set(self.0.take());
        }
    }
    let (traceparent, mut future) = (Arc::<str>::from(traceparent), pin!(future));
    poll_fn(|context| {
        let _restore = Restore(CURRENT.replace(Some(traceparent.clone())));
        future.as_mut().poll(context)
    })
    .await
}

/// Returns the trace id for a new run: the id in `starter`, which is the `traceparent` of the
/// client that started the run, or else a hash of the start request.
pub(super) fn id_of(request: &KeyValue, starter: Option<String>) -> String {
    let is_id = |id: &&str| {
        id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()) && id.bytes().any(|byte| byte != b'0')
    };
    match starter.as_deref().and_then(|header| header.split('-').nth(1)).filter(is_id) {
        Some(id) => id.to_ascii_lowercase(),
        None => format!("{:032x}", xxh3_128_with_seed(&request.key, request.create_revision) | 1),
    }
}

/// Returns the `traceparent` of one span in a run's trace. The span's id is a hash of `part`.
pub(super) fn traceparent(trace: &str, part: &str) -> String {
    format!("00-{trace}-{:016x}-01", xxh3_64(part.as_bytes()) | 1)
}
