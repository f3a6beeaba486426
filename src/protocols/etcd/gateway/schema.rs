//! The protobuf descriptors of etcd's API.

use std::sync::OnceLock;

use prost_reflect::DescriptorPool;

/// Returns the descriptors of all messages, which are decoded on first use.
pub fn descriptors() -> &'static DescriptorPool {
    static POOL: OnceLock<DescriptorPool> = OnceLock::new();
    POOL.get_or_init(|| {
        DescriptorPool::decode(crate::proto::DESCRIPTORS).unwrap_or_else(|error| {
            tracing::error!(%error, "etcd's API isn't served in JSON: its descriptors can't be read");
            DescriptorPool::new()
        })
    })
}
