//! What servers receive of clients, for the report of what no workload uses.

use std::any::Any;

use prost::Message;

use super::World;
use crate::report::api::Api;

/// Reads a request as the bytes that it is on a real connection.
type Encode = fn(&dyn Any) -> Option<Vec<u8>>;

/// Each call's path, and how its requests are read.
const CALLS: &[(&str, Encode)] = include!(concat!(env!("OUT_DIR"), "/requests.rs"));

fn encoded<M: Message + 'static>(message: &dyn Any) -> Option<Vec<u8>> {
    message.downcast_ref::<M>().map(M::encode_to_vec)
}

impl World {
    /// A server received a message of this call. Those of other packages than the public API's
    /// aren't looked at.
    pub(super) fn received(&self, path: &str, message: &dyn Any) {
        let call = CALLS.iter().find(|(call, _)| *call == path);
        if let Some(request) = call.and_then(|(_, encode)| encode(message)) {
            let used = Api::get().used(path, &request);
            self.recorder().used(used);
        }
    }
}
