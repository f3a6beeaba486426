//! Waits for a lock as etcd's Go client does: it watches for the deletion of the claim just ahead
//! of its own in the queue.

use futures::{StreamExt as _, stream};
use ringfence_etcd_proto::{
    etcdserverpb::{
        RangeRequest, WatchCreateRequest, WatchRequest,
        range_request::{SortOrder, SortTarget},
        watch_client::WatchClient,
        watch_request::RequestUnion,
    },
    mvccpb::event::EventType,
};
use ringfence_probes::{hit, marks};
use tonic::Status;

use super::calls::GrpcCaller;

/// Builds a request that reads the oldest or the newest claim of a lock.
pub(super) fn end_of_queue(name: &str, order: SortOrder) -> RangeRequest {
    RangeRequest {
        key: format!("{name}/").into(),
        range_end: format!("{name}0").into(),
        limit: 1,
        sort_order: order.into(),
        sort_target: SortTarget::Create.into(),
        ..RangeRequest::default()
    }
}

impl GrpcCaller {
    /// Waits until the lock has no claim that is older than the revision `created`.
    pub(super) async fn outlast_predecessors(self, name: &str, created: i64) -> Result<(), Status> {
        loop {
            let question = RangeRequest { max_create_revision: created - 1, ..end_of_queue(name, SortOrder::Descend) };
            let found = self.ask(question).await?;
            let Some(predecessor) = found.kvs.into_iter().next() else { return Ok(()) };
            let start_revision = found.header.unwrap_or_default().revision;
            self.deletion(WatchCreateRequest { key: predecessor.key, start_revision, ..WatchCreateRequest::default() })
                .await?;
            hit(marks::PREDECESSOR_AWAITED);
        }
    }

    async fn deletion(self, create: WatchCreateRequest) -> Result<(), Status> {
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        // Keep the request stream open, since ending it would end the watch.
        let requests = stream::iter([request]).chain(stream::pending());
        let mut answers = WatchClient::new(self.channel()?).watch(requests).await?.into_inner();
        while let Some(answer) = answers.message().await?.filter(|answer| !answer.canceled) {
            if answer.events.iter().any(|event| event.r#type() == EventType::Delete) {
                return Ok(());
            }
        }
        Err(Status::aborted("the watch ended before the deletion"))
    }
}
