//! Provides the state for a backup when this member has no leader.

use ringfence_core::{State, query::Stats};

use crate::{
    errors::ServiceError,
    headers::Header,
    service::{Freshness, Service},
};

impl Service {
    /// Returns the locally applied state, which may lack acknowledged writes. A member that doesn't
    /// take part in the cluster refuses, so that a member with an empty disk never produces an
    /// empty backup.
    ///
    /// # Errors
    /// As [`Service::whole_state`].
    pub async fn applied_state(&self) -> Result<(State, Header), ServiceError> {
        self.fresh(Freshness::AtLeast(0)).await?;
        self.administer().await?;
        let (_, state) = self.member().replica.state();
        let header = self.header_at(state.read(&Stats)?.revision);
        Ok((state, header))
    }
}
