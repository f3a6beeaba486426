//! The table of frequent unary calls.

use std::sync::LazyLock;

use ringfence_listen::http::unary::Unary;
use ringfence_proto::v1::{
    election_server::Election as _, kv_server::Kv as _, lock_server::Lock as _, session_server::Session as _,
};

use crate::frontend::Frontend;

/// The table of unary methods. It must include every call that marks a write as [under
/// way](ringfence_service::Underway).
pub static METHODS: LazyLock<Unary<Frontend>> = LazyLock::new(methods);

fn methods() -> Unary<Frontend> {
    Unary::<Frontend>::default()
        .with("/ringfence.v1.Kv/Range", |frontend, request| async move { frontend.range(request).await })
        .with("/ringfence.v1.Kv/Put", |frontend, request| async move { frontend.put(request).await })
        .with("/ringfence.v1.Kv/Delete", |frontend, request| async move { frontend.delete(request).await })
        .with("/ringfence.v1.Kv/Txn", |frontend, request| async move { frontend.txn(request).await })
        .with("/ringfence.v1.Session/Open", |frontend, request| async move { frontend.open(request).await })
        .with("/ringfence.v1.Session/RenewOnce", |frontend, request| async move { frontend.renew_once(request).await })
        .with("/ringfence.v1.Lock/Hold", |frontend, request| async move { frontend.hold(request).await })
        .with("/ringfence.v1.Lock/Acquire", |frontend, request| async move { frontend.acquire(request).await })
        .with("/ringfence.v1.Lock/TryAcquire", |frontend, request| async move { frontend.try_acquire(request).await })
        .with("/ringfence.v1.Lock/Release", |frontend, request| async move { frontend.release(request).await })
        .with("/ringfence.v1.Lock/Validate", |frontend, request| async move { frontend.validate(request).await })
        .with("/ringfence.v1.Election/Campaign", |frontend, request| async move { frontend.campaign(request).await })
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
