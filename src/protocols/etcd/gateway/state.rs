//! The state that the gateway's routes share.

use tonic::service::Routes;

use crate::Frontend;

/// The front end, and the gRPC services that JSON requests are passed to.
#[derive(Clone)]
pub struct Gateway {
    pub frontend: Frontend,
    pub calls: Routes,
}
