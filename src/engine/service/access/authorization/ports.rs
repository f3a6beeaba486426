//! Decides whether a caller may enter. While roles are off, the port that it came through decides,
//! by the member's present settings. The cluster's history never counts.

use ringfence_core::access::InForceAnswer;
use ringfence_replica::Replica;

use super::Principal;
use crate::errors::{Result, ServiceError};

const CHOICES: &str = "The operator can turn roles on (`ringfence access on --admin NAME`, with --credentials \
                       DATA_DIR/.machine-token), require certificates on a port with TLS (client_tls_ca), or trust \
                       every caller (trusted_network = \"all\")";

/// The callers that a port serves while roles are off. Every port serves the machine token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Audience {
    /// Every caller that the port accepts.
    #[default]
    Everybody,
    /// The server's own user, who can read the data directory anyway.
    OwnUser,
    /// No other caller.
    Machine,
}

impl Audience {
    /// Says whom the port serves, and what the operator can choose. `None` if it refuses no caller.
    pub fn explain(self) -> Option<String> {
        let served = match self {
            Self::Everybody => return None,
            Self::OwnUser => {
                "the machine token and the server's own user, which a caller under sudo or behind a proxy may not be"
            }
            Self::Machine => "the machine token",
        };
        Some(format!("while roles are off, it serves only {served}. {CHOICES}"))
    }
}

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
