//! Asks another member for its state's hash.

use std::time::Duration;

use openraft_rt::AsyncRuntime;
use ringfence_proto::peer as pb;

use super::pool::{Lane, Pool};
use crate::runtime::Runtime;

/// Asks for the checkpoint at `index`. `None` if the member doesn't answer, or runs a version that
/// can't compare.
pub async fn ask(pool: &Pool, to: u64, address: &str, index: u64, deadline: Duration) -> Option<pb::CompareResponse> {
    let request = pb::CompareRequest { sender: Some(pool.sender(to)), index };
    let mut client = pool.client(address, Lane::Forward).ok()?;
    let answer = Runtime::timeout(deadline, ask!("forward", to, client.compare(request))).await;
    Some(answer.ok()?.ok()?.into_inner())
}
