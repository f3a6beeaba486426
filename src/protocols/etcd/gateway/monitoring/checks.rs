//! The test reads that `/health`, `/livez` and `/readyz` run.

use ringfence_core::query::Stats;
use ringfence_service::{Freshness, ServiceError, readiness::NotReady};
use tonic::{Code, Request, Status};

use crate::{errors, gateway::state::Gateway};

/// Checks that this member can read its local state.
pub fn serializable_read(gateway: &Gateway) -> Result<(), Status> {
    gateway.frontend.service(&Request::new(()))?.look(&Stats).map(drop).map_err(errors::status)
}

/// Checks that this member can serve a linearizable read. Fails at once without a leader.
pub async fn linearizable_read(gateway: &Gateway) -> Result<(), Status> {
    match gateway.frontend.members.check_ready() {
        Err(NotReady::Waits(why)) => return Err(errors::status(ServiceError::Apart(why))),
        Err(NotReady::NoLeader) => return Err(errors::NO_LEADER.into()),
        // The read below waits until the member has caught up, so these readiness states aren't
        // failures.
        Ok(()) | Err(NotReady::Asking | NotReady::CatchingUp { .. }) => {}
        Err(why) => return Err(errors::own(Code::Unavailable, why)),
    }
    match gateway.frontend.service(&Request::new(()))?.fresh(Freshness::Linearizable).await {
        // Hitting the anonymous user's rate limit doesn't make this member unhealthy.
        Ok(()) | Err(ServiceError::Bounded { .. }) => Ok(()),
        Err(error) => Err(errors::status(error)),
    }
}
