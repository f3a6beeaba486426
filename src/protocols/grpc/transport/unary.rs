//! The table of frequent unary calls.

use ringfence_listen::http::unary::Unary;
use ringfence_proto::v1::{
    election_server::Election as _, kv_server::Kv as _, lock_server::Lock as _, session_server::Session as _,
};
use ringfence_service::Service;

use crate::{election::Election, kv::Kv, lock::Lock, session::Session};

/// Returns the table of unary methods. It must include every call that marks a write as [under
/// way](ringfence_service::Underway).
pub fn methods() -> Unary<Service> {
    Unary::default()
        .with("/ringfence.v1.Kv/Range", |service, request| async { Kv::new(service).range(request).await })
        .with("/ringfence.v1.Kv/Put", |service, request| async { Kv::new(service).put(request).await })
        .with("/ringfence.v1.Kv/Delete", |service, request| async { Kv::new(service).delete(request).await })
        .with("/ringfence.v1.Kv/Txn", |service, request| async { Kv::new(service).txn(request).await })
        .with("/ringfence.v1.Session/Open", |service, request| async { Session::new(service).open(request).await })
        .with("/ringfence.v1.Session/RenewOnce", |service, request| async {
            Session::new(service).renew_once(request).await
        })
        .with("/ringfence.v1.Lock/Acquire", |service, request| async { Lock::new(service).acquire(request).await })
        .with("/ringfence.v1.Lock/TryAcquire", |service, request| async {
            Lock::new(service).try_acquire(request).await
        })
        .with("/ringfence.v1.Lock/Release", |service, request| async { Lock::new(service).release(request).await })
        .with("/ringfence.v1.Lock/Validate", |service, request| async { Lock::new(service).validate(request).await })
        .with("/ringfence.v1.Election/Campaign", |service, request| async {
            Election::new(service).campaign(request).await
        })
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn each_path_is_that_of_a_unary_call() {
        let descriptors = FileDescriptorSet::decode(ringfence_proto::DESCRIPTORS).unwrap();
        let services =
            || descriptors.file.iter().flat_map(|file| file.service.iter().map(move |one| (file.package(), one)));
        for path in methods().paths() {
            let is_unary = services().any(|(package, service)| {
                service.method.iter().any(|method| {
                    path == format!("/{package}.{}/{}", service.name(), method.name())
                        && !method.client_streaming()
                        && !method.server_streaming()
                })
            });
            assert!(is_unary, "{path}");
        }
    }
}
