//! Notices a cluster that went back, as after all its volumes were rolled back. Such a cluster has
//! its old identity, but the client treats it as a new one.
//!
//! A low revision alone proves nothing: members lag, and answers overtake each other. The proof is
//! a linearizable read that shows less than the client had seen *before it sent that read*.

use std::{sync::Arc, time::Duration};

use ringfence_proto::v1::{self, Consistency};
use tokio::time::Instant;

use super::{
    binding::{Known, Origin},
    discovery::foreign,
    dispatcher::Dispatcher,
    ids::Revision,
    verdict::{Subject, Verdict, classify},
};
use crate::wire::Address;

/// The shortest time between two background checks. A busy client sees low revisions all the time.
const CHECK_PAUSE: Duration = Duration::from_secs(1);
/// How long a member may take for the linearizable read.
const CHECK_TIMEOUT: Duration = Duration::from_millis(1500);

impl Dispatcher {
    /// Checks in the background whether the cluster went back, unless a check has just begun.
    pub(super) fn suspect_rollback(self: &Arc<Self>, address: &Address) {
        let local = self.local();
        let (mut checked, now) = (local.rollback_checked.lock(), Instant::now());
        if checked.is_some_and(|checked| checked + CHECK_PAUSE > now) {
            return;
        }
        *checked = Some(now);
        let (dispatcher, address) = (Arc::clone(self), address.clone());
        tokio::spawn(async move {
            // After a failure, the next low revision starts another check.
            let _ = dispatcher.fresh_revision(&address).await;
        });
    }

    /// Asks this member for the cluster's present revision. Moves the client if the answer shows
    /// that the cluster went back or was replaced.
    pub(crate) async fn fresh_revision(self: &Arc<Self>, address: &Address) -> Result<Revision, Verdict> {
        let known = self.known();
        let answer = self.ask_members(address, Consistency::Linearizable, CHECK_TIMEOUT).await;
        let header = answer.map_err(|status| classify(&status, Subject::default()))?.header.unwrap_or_default();
        let origin = self.identify(address, Some(header)).await.map_err(Verdict::NotDone)?;
        if header.revision < known.revision {
            // A cluster without an instance id may have been founded beside the client's own.
            if origin == Origin::Unproven && Box::pin(self.survey()).await {
                return Err(Verdict::NotDone(foreign()));
            }
            self.went_back(&header, known);
        }
        Ok(header.revision)
    }

    /// Treats the header's cluster as a new one, unless the client has moved since `known`.
    pub(crate) fn went_back(&self, header: &v1::ResponseHeader, known: Known) {
        if self.move_to(header, known) {
            tracing::warn!(
                seen = known.revision,
                revision = header.revision,
                "the cluster has lost changes that this client saw; the client treats it as a new cluster"
            );
        }
    }
}
