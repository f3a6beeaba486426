//! Inspects the requests that servers receive, for the report of unused parts of the API.

use std::any::Any;

use prost::Message;

use super::World;
use crate::report::api::Api;

/// Encodes a request as it would be on a real connection.
type Encode = fn(&dyn Any) -> Option<Vec<u8>>;

/// Each call's path, and the encoder of its requests.
const CALLS: &[(&str, Encode)] = include!(concat!(env!("OUT_DIR"), "/requests.rs"));

fn encoded<M: Message + 'static>(message: &dyn Any) -> Option<Vec<u8>> {
    message.downcast_ref::<M>().map(M::encode_to_vec)
}

impl World {
    /// Records the parts of the API that a request uses. Ignores calls outside the public API.
    pub(super) fn received(&self, path: &str, message: &dyn Any) {
        let call = CALLS.iter().find(|(call, _)| *call == path);
        if let Some(request) = call.and_then(|(_, encode)| encode(message)) {
            let used = Api::get().used(path, &request);
            self.recorder().add(|history| history.used.extend(used));
        }
    }
}
