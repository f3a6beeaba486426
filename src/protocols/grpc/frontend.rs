//! The state that the gRPC services share.

use ringfence_service::Service;

/// Implements the services that need only their caller's [`Service`]. Each has its own module.
pub struct Frontend {
    pub service: Service,
}
