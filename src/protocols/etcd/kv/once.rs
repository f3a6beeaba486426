//! Exactly-once writes. A client opts in by numbering its writes within a lease. The numbers travel
//! in metadata, since etcd's messages have no field for them.

use ringfence_core::{RequestId, SessionId};
use tonic::{Code, Request, Status, metadata::MetadataMap};

use crate::errors::own;

/// The write's number within its lease: 1, 2, 3, …
const SEQUENCE: &str = "ringfence-sequence";
/// The lease's id in decimal. It defaults to the put's own lease.
const LEASE: &str = "ringfence-lease";

/// Reads the request id by which retries of a write are recognized, if the client sent one. `lease`
/// is the write's own lease, or 0.
///
/// # Errors
/// INVALID_ARGUMENT for a malformed number, and for a sequence number without a lease.
pub fn request_id<T>(request: &Request<T>, lease: i64) -> Result<Option<RequestId>, Status> {
    let Some(sequence) = number(request.metadata(), SEQUENCE)? else { return Ok(None) };
    let own_lease = u64::try_from(lease).ok().filter(|lease| *lease > 0);
    let session = number(request.metadata(), LEASE)?.or(own_lease).map(SessionId);
    let session = session.ok_or_else(|| {
        own(Code::InvalidArgument, format!("{SEQUENCE} needs a lease: name it in the metadata {LEASE}"))
    })?;
    Ok(Some(RequestId { session, sequence }))
}

fn number(metadata: &MetadataMap, name: &str) -> Result<Option<u64>, Status> {
    let Some(value) = metadata.get(name) else { return Ok(None) };
    let number = value.to_str().ok().and_then(|text| text.trim().parse().ok()).filter(|number| *number > 0);
    number.map(Some).ok_or_else(|| own(Code::InvalidArgument, format!("{name} must be a decimal number above 0")))
}
