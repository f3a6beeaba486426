//! The cause that a holder adds to a close or a release, so that `lock history` shows a loss.

use tonic::{Request, metadata::MetadataValue};

#[derive(Clone, Copy, Debug)]
pub(crate) enum GaveUp {
    /// The lease ran out before a renewal was confirmed.
    Unrenewed,
    MaxHold,
    MaxIdle,
}

impl GaveUp {
    pub(super) fn mark<Q>(self, request: &mut Request<Q>) {
        let word = match self {
            Self::Unrenewed => "unrenewed",
            Self::MaxHold => "max-hold",
            Self::MaxIdle => "max-idle",
        };
        request.metadata_mut().insert(ringfence_proto::GAVE_UP, MetadataValue::from_static(word));
    }
}
