//! Limits the width of all native requests, over gRPC and on links.

use ringfence_listen::{limits::LIST_ITEMS_MAX, width::Schema};
use tonic::Status;

use crate::errors::limit_exceeded;

static SCHEMA: Schema = Schema::new(ringfence_proto::DESCRIPTORS);

/// The limit for an import, whose 10 000 nodes may have about 130 000 ACL entries in all.
const IMPORT_ITEMS_MAX: usize = 4 * LIST_ITEMS_MAX;

/// Decides whether a request for the method with this path may be decoded.
///
/// # Errors
/// LIMIT_EXCEEDED if its lists have too many items, and `INTERNAL` if it is malformed.
pub fn check(path: &str, message: &[u8]) -> Result<(), Status> {
    let limit = if path == "/ringfence.v1.Kv/ImportNodes" { IMPORT_ITEMS_MAX } else { LIST_ITEMS_MAX };
    SCHEMA.check(path, message, limit, |counted| limit_exceeded("list items counted in the message", limit, counted))
}
