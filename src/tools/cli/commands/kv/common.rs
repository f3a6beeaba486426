//! Arguments and failures that several `kv` commands share.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use ringfence_client::{Client, Error};

use super::txn_json;
use crate::context::Context;
use crate::output::escape;
use crate::output::exit;
use crate::output::failure::Failure;

/// Returns an argument's bytes, and decodes them if `base64` is set.
pub fn bytes_of(text: &OsStr, base64: bool) -> Result<Vec<u8>, Failure> {
    if !base64 {
        return Ok(text.as_bytes().to_vec());
    }
    txn_json::decode(text.as_bytes()).map_err(|error| {
        Failure::usage(format!("`{}` is not base64: {error}", escape(text.as_bytes())))
            .next("leave --base64 out for plain text")
    })
}

pub fn odd_answer() -> Failure {
    Failure::new(exit::INTERNAL, "PROTOCOL", "the answer doesn't match the request")
        .next("check with `ringfence --version` and `ringfence cluster status` that the versions are compatible")
}

/// The failure for a key that doesn't exist.
pub fn no_key(key: &[u8]) -> Failure {
    Failure::no("NO_SUCH_KEY", format!("there is no key `{}`", escape(key)))
        .next("`ringfence kv list PREFIX` shows the existing keys")
}

/// Makes a call about the lasting record, which only some members have during an upgrade. Returns
/// the answer, and the client that got it.
pub async fn on_any_member<T>(
    context: &Context,
    ask: impl AsyncFn(&Client) -> Result<T, Error>,
) -> Result<(Client, T), Failure> {
    let message = match ask(&context.client).await {
        Err(Error::Protocol { message }) => message,
        answer => return Ok((context.client.clone(), answer?)),
    };
    // Any other server would lack this call too.
    if context.client.cluster().status(true).await.is_err() {
        return Err(Error::Protocol { message }.into());
    }
    for client in context.endpoints.0.iter().filter_map(|endpoint| context.impatient_at(endpoint.clone())) {
        match ask(&client).await {
            Err(Error::Protocol { .. } | Error::Unavailable { .. }) => {}
            answer => return Ok((client, answer?)),
        }
    }
    Err(Failure::new(exit::REFUSED, "LEVEL_TOO_LOW", "this needs a member of version 0.10.0 or later")
        .next("upgrade the members, or name an upgraded one in --endpoints"))
}
