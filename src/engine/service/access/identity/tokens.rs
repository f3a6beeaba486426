//! The tokens that this cluster issues at a password login. A token contains the user's name, the
//! expiry time, and a signature. The signing key is derived from the password, and members store
//! only the public key. So every member can verify a token, but no member can forge one.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};

use super::passwords::{self, Password};
use crate::access::authorization::principal::{Principal, now};

/// The prefix of this cluster's tokens. It distinguishes them from JWTs, which begin with encoded
/// JSON.
const BEGINNING: &str = "rf.";
/// A prefix for signed messages, so that a token's signature can't be reused for another purpose.
const CONTEXT: &[u8] = b"ringfence token 1\0";

pub(super) fn encoded(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

pub(crate) fn give(user: &str, life: Duration, password: &Password) -> String {
    let until = now().saturating_add(life.as_secs());
    let said = [&until.to_be_bytes()[..], user.as_bytes()].concat();
    let signature = password.sign(&[CONTEXT, &said].concat());
    format!("{BEGINNING}{}.{}", encoded(&said), encoded(&signature))
}

/// Whether a token has this cluster's prefix.
pub(super) fn is_own(token: &str) -> bool {
    token.starts_with(BEGINNING)
}

/// Parses a token into a principal. The token's signature is checked later, against the user's
/// password record.
pub(super) fn principal(token: &str) -> Option<Principal> {
    let (said, signature) = token.strip_prefix(BEGINNING)?.split_once('.')?;
    let said = URL_SAFE_NO_PAD.decode(said).ok()?;
    let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
    let (until, user) = said.split_first_chunk()?;
    let (until, user) = (u64::from_be_bytes(*until), String::from_utf8(user.to_vec()).ok()?);
    let signed = [CONTEXT, &said].concat();
    let proof = move |record: &[u8]| passwords::has_signed(record, &signed, &signature);
    Some(Principal::proven(user, until, Box::new(proof)))
}
