//! The table of frequent unary calls.

use ringfence_listen::http::unary::Unary;

use crate::{
    Door,
    election::Election,
    kv::Kv,
    lease::Lease,
    lock::Lock,
    proto::{
        etcdserverpb::{kv_server::Kv as _, lease_server::Lease as _},
        v3electionpb::election_server::Election as _,
        v3lockpb::lock_server::Lock as _,
    },
};

pub fn methods() -> Unary<Door> {
    Unary::default()
        .with("/etcdserverpb.KV/Range", |door, request| async { Kv::new(door).range(request).await })
        .with("/etcdserverpb.KV/Put", |door, request| async { Kv::new(door).put(request).await })
        .with("/etcdserverpb.KV/DeleteRange", |door, request| async { Kv::new(door).delete_range(request).await })
        .with("/etcdserverpb.KV/Txn", |door, request| async { Kv::new(door).txn(request).await })
        .with("/etcdserverpb.Lease/LeaseGrant", |door, request| async { Lease::new(door).lease_grant(request).await })
        .with("/etcdserverpb.Lease/LeaseRevoke", |door, request| async { Lease::new(door).lease_revoke(request).await })
        .with("/v3lockpb.Lock/Lock", |door, request| async { Lock::new(door).lock(request).await })
        .with("/v3lockpb.Lock/Unlock", |door, request| async { Lock::new(door).unlock(request).await })
        .with("/v3electionpb.Election/Campaign", |door, request| async { Election::new(door).campaign(request).await })
        .with("/v3electionpb.Election/Resign", |door, request| async { Election::new(door).resign(request).await })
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
