//! Arguments and failures that several `kv` commands share.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use super::txn_json;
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
