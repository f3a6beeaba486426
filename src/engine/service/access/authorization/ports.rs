//! Decides whether a caller may enter. While roles are off, the port that it came through decides,
//! by the member's present settings. The cluster's history never counts.

use ringfence_core::access::InForceAnswer;
use ringfence_replica::Replica;

use super::Principal;
use crate::errors::{Result, ServiceError};

/// Lets a caller in, and returns the rules by which to judge its request. A member that doesn't
/// know its rules yet takes them for off.
///
/// # Errors
/// [`ServiceError::Closed`].
pub(crate) fn enter(replica: &Replica, principal: &Principal) -> Result<InForceAnswer> {
    let rules = replica.rules();
    if rules.enforced || principal.has_the_machine() {
        return Ok(rules);
    }
    match (principal.origin().outside.explain(), principal.rejection()) {
        (None, _) => Ok(rules),
        (Some(why), None) => Err(ServiceError::Closed(why)),
        (Some(why), Some(rejection)) => Err(ServiceError::Closed(format!("{why}. Also, {rejection}"))),
    }
}
