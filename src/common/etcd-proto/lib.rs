//! etcd's protobuf packages, compiled: messages, servers and clients.

#![allow(missing_docs, clippy::all, reason = "generated")]

/// The encoded file descriptors of all these packages.
#[cfg(not(madsim))]
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");

/// The metadata by which `ringfence import` says that it grants a lease for another client.
pub const IMPORTING: &str = "ringfence-importing";

/// Includes a file that `scripts/protobuf` wrote, for the real network or the simulated one.
macro_rules! generated {
    ($file:literal) => {
        #[cfg(not(madsim))]
        include!(concat!("generated/", $file));
        #[cfg(madsim)]
        include!(concat!("generated/sim/", $file));
    };
}

pub mod authpb {
    generated!("authpb.rs");
}

pub mod etcdserverpb {
    generated!("etcdserverpb.rs");
}

pub mod mvccpb {
    generated!("mvccpb.rs");
}

pub mod v3electionpb {
    generated!("v3electionpb.rs");
}

pub mod v3lockpb {
    generated!("v3lockpb.rs");
}
