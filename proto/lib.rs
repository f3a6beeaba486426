//! The Rust types generated from Ringfence's protobuf packages.
//!
//! [`v1`] is the API for clients, [`storage`] defines the formats on disk, and [`peer`] is the
//! protocol between members. The cargo feature `files` adds the framed file format of snapshots and
//! backups, and a reader for backups.

#[cfg(feature = "files")]
pub mod backup;
pub mod claims;
#[cfg(feature = "files")]
pub mod frames;
mod outcomes;
pub mod problems;

/// Includes a file that `scripts/protobuf` wrote, for the real network or the simulated one.
macro_rules! generated {
    ($file:literal) => {
        #[cfg(not(madsim))]
        include!(concat!("generated/", $file));
        #[cfg(madsim)]
        include!(concat!("generated/sim/", $file));
    };
}

#[allow(missing_docs, clippy::all, reason = "generated; the documentation is in the .proto files")]
mod ringfence {
    pub mod v1 {
        generated!("ringfence.v1.rs");
    }
    pub mod storage {
        pub mod v1 {
            generated!("ringfence.storage.v1.rs");
        }
    }
    pub mod peer {
        pub mod v1 {
            generated!("ringfence.peer.v1.rs");
        }
    }
}

pub use ringfence::peer::v1 as peer;
pub use ringfence::storage::v1 as storage;
pub use ringfence::v1;

/// All descriptors, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");

/// The domain in every `google.rpc.ErrorInfo`.
pub const ERROR_DOMAIN: &str = "ringfence.v1";

/// A call with this metadata key, and the value `true`, doesn't wait on a member that is cut off.
/// Its caller retries at another member.
pub const IMPATIENT: &str = "ringfence-impatient";

/// A holder that has lost its lock by its own judgement adds this metadata key to its
/// `Session.Close` or `Lock.Release`, so that the history shows a loss. The value is the cause, in
/// a short word: `unrenewed` says that the lease ran out before a renewal was confirmed.
pub const GAVE_UP: &str = "ringfence-gave-up";

/// A holder that had to stop its command's last processes adds this metadata key to its
/// `Session.Close` or `Lock.Release`. The value lists their names, for the history.
pub const STOPPED: &str = "ringfence-stopped";
