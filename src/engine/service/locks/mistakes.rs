//! The longer planted mistakes of locks. [`ringfence_probes::Bug`] describes each.

use ringfence_core::{ClaimView, Command, Request};

use crate::{
    calls::{service::Service, write_path::Scope},
    errors::{Result, ServiceError},
    proposer::Replies,
    reader::ReadError,
};

/// For `GrantAfterUnknownRequeue`. A requeue reports an unknown outcome as a missing leader.
pub(super) fn or_former(requeued: Result<Vec<ClaimView>>, former: Vec<ClaimView>) -> Result<Vec<ClaimView>> {
    match requeued {
        Err(ServiceError::Read(ReadError::NoLeader)) => Ok(former),
        requeued => requeued,
    }
}

/// For `SetInTwoEntries`.
pub(super) async fn execute_apart(service: &Service, mut requests: Vec<Request>) -> Result<Replies> {
    if requests.iter().filter(|request| matches!(request.command, Command::Claim(_))).count() < 2 {
        return service.execute(&mut requests, Scope::All, &mut 0).await;
    }
    let mut last = requests.split_off(requests.len() - 1);
    let replies = service.execute(&mut requests, Scope::All, &mut 0).await?;
    Ok([replies, service.execute(&mut last, Scope::All, &mut 0).await?].concat())
}
