//! Queues the claims of the lock and election services.

use bytes::Bytes;
use rand::random;
use ringfence_core::{ATTEMPT_DRAWN, Claim, ClaimView, Mode, SessionId};
use ringfence_service::{Service, ServiceError, Until, writes::random_session_id};
use tonic::{Code, Status};

use crate::errors::{self, LEASE_NOT_FOUND};

/// The TTL of the lease that is created for a lock request that names no lease. Nothing renews that
/// lease.
const OWN_TTL_MS: u64 = 60_000;

/// Claims a name, and waits until the claim is granted. Reuses the lease's existing claim, if it
/// has one. Dropping the future withdraws the claim. `client` describes the caller.
///
/// # Errors
/// etcd's status for the failure.
pub async fn claim(
    service: &Service,
    name: Bytes,
    lease: i64,
    value: Bytes,
    client: Option<String>,
) -> Result<ClaimView, Status> {
    let session = match lease {
        ..0 => return Err(unnamed(LEASE_NOT_FOUND.into())),
        0 => random_session_id(),
        id => SessionId(id.cast_unsigned()),
    };
    let (suffix, attempt) = (Bytes::new(), random::<u64>() | ATTEMPT_DRAWN);
    let claim = Claim { name, session, suffix, mode: Mode::Exclusive, value, attempt, call: 0, only_if_free: false };
    let owner = || format!("a lock without a lease{}", client.map(|client| format!(", {client}")).unwrap_or_default());
    let granted = match lease {
        0 => service.claim_with_ttl(claim, OWN_TTL_MS, owner(), Until::Granted(None)),
        _ => service.claim(claim, None),
    };
    granted.await.map_err(status)
}

/// Converts a service error to the status that etcd's lock service would return.
pub fn status(error: ServiceError) -> Status {
    unnamed(errors::status(error))
}

/// Replaces the status code with `UNKNOWN`, to match etcd. In etcd, the lock and election services
/// call the other services as clients, and pass on only an error's message. The codes that client
/// libraries act on are left unchanged.
fn unnamed(status: Status) -> Status {
    match status.code() {
        Code::Unavailable
        | Code::DeadlineExceeded
        | Code::ResourceExhausted
        | Code::Unauthenticated
        | Code::PermissionDenied => status,
        _ => Status::unknown(status.message()),
    }
}
