//! The longer planted mistakes of writes. [`ringfence_probes::Bug`] describes each.

use ringfence_proto::v1;

use crate::{
    api::{
        convert::put_result,
        kv::{Kv, write_error},
        types::PutResult,
    },
    call::{Error, Failure, Plan, Result},
};

impl Kv {
    /// For `LastRefusalCounts`.
    pub(super) async fn put_badly(&self, plan: Plan, request: v1::PutRequest) -> Result<PutResult> {
        match self.client.call(plan, request).await {
            Err(Failure { error: error @ Error::Refused { .. }, .. }) => Err(error),
            answer => Ok(put_result(answer.map_err(write_error)?.body)),
        }
    }
}
