//! Streams ranges of any size, in as many messages as they need.

use futures::stream::{self, BoxStream, StreamExt};
use ringfence_core::query::Range;
use ringfence_service::{
    Freshness, Service,
    streams::{Pages, Part},
};
use tonic::{Response, Status};

use crate::{
    errors::{Reply, status},
    frontend::{header, key_value, signed},
    proto::etcdserverpb as pb,
};

type Answers = BoxStream<'static, Result<pb::RangeStreamResponse, Status>>;

/// Streams a range in key order. Reads each page only when the client can accept it.
///
/// # Errors
/// Fails if the range query is refused.
pub async fn by_pages(service: &Service, range: Range, freshness: Freshness) -> Reply<Answers> {
    let mut pages = Pages::open(service, range, freshness).await.map_err(status)?;
    let held = pages.held.clone();
    // Read the first page now, so that a refused range fails the call before a stream opens.
    let first = pages.next().await.map_err(status)?;
    let answers = stream::unfold(Some((pages, Some(first))), |rest| async {
        let (mut pages, ready) = rest?;
        let part = match ready {
            Some(part) => Ok(part),
            None => pages.next().await.map_err(status),
        };
        let goes_on = part.as_ref().is_ok_and(|part| part.end.is_none());
        let answer = part.map(|part| response(part, &pages));
        Some((answer, goes_on.then_some((pages, None))))
    });
    let mut response = Response::new(answers.boxed());
    if let Some(held) = held {
        response.extensions_mut().insert(held);
    }
    Ok(response)
}

/// Builds one page's message. Only the last message has the header, `more` and `count`.
fn response(part: Part, pages: &Pages) -> pb::RangeStreamResponse {
    let kvs = part.keys.into_iter().map(key_value).collect();
    let response = match part.end {
        Some(end) => pb::RangeResponse { header: header(pages.header), kvs, more: end.more, count: signed(end.count) },
        None => pb::RangeResponse { kvs, ..pb::RangeResponse::default() },
    };
    pb::RangeStreamResponse { range_response: Some(response) }
}
