//! The state that the gRPC services share.

use ringfence_service::Service;

/// Implements the services that need only their caller's [`Service`]. Each has its own module.
pub struct Frontend {
    pub service: Service,
}

impl Frontend {
    /// Returns the service for a call that may open a session without a description.
    pub(crate) fn naming<T>(&self, request: &tonic::Request<T>, is_nameless: impl Fn(&T) -> bool) -> Service {
        let nameless = Some(request).filter(|request| is_nameless(request.get_ref()));
        let address = self.service.principal().address();
        self.service.for_client(nameless.and_then(|request| ringfence_listen::describe_caller(request, address)))
    }
}
