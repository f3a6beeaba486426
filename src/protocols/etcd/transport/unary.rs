//! The table of frequent unary calls.

use std::sync::LazyLock;

use ringfence_listen::http::unary::Unary;

use crate::{
    Frontend, kv,
    proto::{
        etcdserverpb::{kv_server::Kv as _, lease_server::Lease as _},
        v3electionpb::election_server::Election as _,
        v3lockpb::lock_server::Lock as _,
    },
};

pub static METHODS: LazyLock<Unary<Frontend>> = LazyLock::new(methods);

fn methods() -> Unary<Frontend> {
    Unary::<Frontend>::default()
        .with("/etcdserverpb.KV/Range", kv::range)
        .with("/etcdserverpb.KV/Put", |frontend, request| async move { frontend.put(request).await })
        .with("/etcdserverpb.KV/DeleteRange", |frontend, request| async move { frontend.delete_range(request).await })
        .with("/etcdserverpb.KV/Txn", |frontend, request| async move { frontend.txn(request).await })
        .with("/etcdserverpb.Lease/LeaseGrant", |frontend, request| async move { frontend.lease_grant(request).await })
        .with(
            "/etcdserverpb.Lease/LeaseRevoke",
            |frontend, request| async move { frontend.lease_revoke(request).await },
        )
        .with("/v3lockpb.Lock/Lock", |frontend, request| async move { frontend.lock(request).await })
        .with("/v3lockpb.Lock/Unlock", |frontend, request| async move { frontend.unlock(request).await })
        .with("/v3electionpb.Election/Campaign", |frontend, request| async move { frontend.campaign(request).await })
        .with("/v3electionpb.Election/Resign", |frontend, request| async move { frontend.resign(request).await })
}

#[cfg(test)]
mod tests {
    use prost_reflect::DescriptorPool;

    use super::*;

    #[test]
    fn each_path_is_that_of_a_unary_call() {
        let descriptors = DescriptorPool::decode(crate::proto::DESCRIPTORS).unwrap();
        for path in methods().paths() {
            let (service, name) = path[1..].split_once('/').unwrap();
            let service = descriptors.get_service_by_name(service).unwrap();
            let method = service.methods().find(|method| method.name() == name);
            assert!(
                method.is_some_and(|method| !method.is_client_streaming() && !method.is_server_streaming()),
                "{path}"
            );
        }
    }
}
