//! The protobuf descriptors of etcd's API.

use prost_reflect::DescriptorPool;
use ringfence_listen::width::Schema;

pub static SCHEMA: Schema = Schema::new(crate::proto::DESCRIPTORS);

/// Returns the descriptors of all messages, which are decoded on first use.
pub fn descriptors() -> &'static DescriptorPool {
    SCHEMA.pool()
}
