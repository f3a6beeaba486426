//! Claims for locks and elections: a place in the queue of a name.

use bytes::Bytes;
use rand::random;
use ringfence_core::{ATTEMPT_DRAWN, Claim, ClaimView, Mode, SessionId};
use ringfence_service::{Service, ServiceError, Until, writes::random_session_id};
use tonic::{Code, Status};

use crate::errors::{self, LEASE_NOT_FOUND};

/// How long the lease lives that a claim gets without one of its own. Nobody renews it.
const OWN_TTL_MS: u64 = 60_000;

/// Claims a name, and waits until the claim is its owner. If the lease has a claim there already,
/// the call finds it. Dropping the future withdraws it.
///
/// # Errors
/// The status of what went wrong.
pub async fn claim(service: &Service, name: Bytes, lease: i64, value: Bytes) -> Result<ClaimView, Status> {
    let session = match lease {
        ..0 => return Err(unnamed(LEASE_NOT_FOUND.into())),
        0 => random_session_id(),
        id => SessionId(id.cast_unsigned()),
    };
    let (suffix, attempt) = (Bytes::new(), random::<u64>() | ATTEMPT_DRAWN);
    let claim = Claim { name, session, suffix, mode: Mode::Exclusive, value, attempt, only_if_free: false };
    let granted = match lease {
        0 => service.claim_with_ttl(claim, OWN_TTL_MS, "a lock without a lease".to_owned(), Until::Granted(None)),
        _ => service.claim(claim, None),
    };
    granted.await.map_err(status)
}

/// The status of an error.
pub fn status(error: ServiceError) -> Status {
    unnamed(errors::status(error))
}

/// In etcd these services are clients of the others, and of what those refuse they tell the text
/// alone. Errors that allow a retry keep their code, by which libraries recognise them.
fn unnamed(status: Status) -> Status {
    match status.code() {
        Code::Unavailable | Code::ResourceExhausted | Code::Unauthenticated | Code::PermissionDenied => status,
        _ => Status::unknown(status.message()),
    }
}
