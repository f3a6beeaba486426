//! Planted mistakes (deliberate bugs that the simulation must find) whose code needs more than one
//! line. Compiled only for the simulation.

use ringfence_core::{Command, Request};

use crate::{
    calls::{service::Service, write_path::Scope},
    errors::ServiceError,
    proposer::Replies,
};

/// Whether the requests make more than one claim.
pub fn is_set(requests: &[Request]) -> bool {
    requests.iter().filter(|request| matches!(request.command, Command::Claim(_))).count() > 1
}

/// Planted mistake: splits a multi-claim request, and proposes its last claim in a separate log
/// entry.
pub async fn split(service: &Service, mut requests: Vec<Request>) -> Result<Replies, ServiceError> {
    let mut last = requests.split_off(requests.len() - 1);
    let replies = service.execute(&mut requests, Scope::All, &mut 0).await?;
    Ok([replies, service.execute(&mut last, Scope::All, &mut 0).await?].concat())
}
