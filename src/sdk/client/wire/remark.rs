//! The remark that a holder adds to a close or a release, for `lock history`.

use std::sync::Arc;

use ringfence_proto::{GAVE_UP, STOPPED};
use tonic::Request;

#[derive(Clone, Debug)]
pub(crate) enum Remark {
    /// The holder gave up, because the lease ran out before a renewal was confirmed.
    Unrenewed,
    MaxHold,
    MaxIdle,
    /// The holder had to stop these programs after its command had ended.
    Stopped(Arc<str>),
}

impl Remark {
    pub(super) fn mark<Q>(&self, request: &mut Request<Q>) {
        let (key, text) = match self {
            Self::Unrenewed => (GAVE_UP, "unrenewed"),
            Self::MaxHold => (GAVE_UP, "max-hold"),
            Self::MaxIdle => (GAVE_UP, "max-idle"),
            Self::Stopped(names) => (STOPPED, &**names),
        };
        if let Ok(value) = text.parse() {
            request.metadata_mut().insert(key, value);
        }
    }
}
