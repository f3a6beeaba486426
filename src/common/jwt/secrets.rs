//! Reads shared secrets for HS256. A public key is never one: everybody could sign with it.

use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind};
use serde_json::Value;

use crate::keys::Key;

/// A shorter secret can be guessed from one token (RFC 7518, section 3.2).
const BYTES_MIN: usize = 32;
const PUBLIC: &str = "holds a public key, a private key or a certificate, and none of these is a shared secret";

/// Parses a file that has one secret, or a JWK or JWKS document of `oct` keys. The error text is
/// meant to be printed after the file's name, and quotes nothing from the file.
pub(crate) fn parse(contents: &[u8]) -> Result<Vec<Key>, String> {
    let text = ringfence_input::text(contents).ok().filter(|_| !is_der(contents));
    let secret = text.as_deref().map_or(contents, |text| ringfence_input::values::bare(text).as_bytes());
    let keys = match serde_json::from_slice::<Value>(secret) {
        Ok(document) if document.is_object() => {
            let all = document["keys"].as_array().map_or(std::slice::from_ref(&document), Vec::as_slice);
            all.iter().map(from_jwk).collect::<Result<_, _>>()?
        }
        _ => {
            vec![Key { id: None, key: DecodingKey::from_secret(secret).map_err(|_| "has no secret")?, algorithm: None }]
        }
    };
    for secret in keys.iter().map(|key| bytes(&key.key)) {
        if is_key(secret) {
            return Err(PUBLIC.to_owned());
        }
        if secret.starts_with(b"https://") || secret.starts_with(b"http://") {
            return Err("holds a URL, which is not a shared secret".to_owned());
        }
        if secret.len() < BYTES_MIN {
            return Err(format!("has a secret of {} bytes, and HS256 needs at least {BYTES_MIN}", secret.len()));
        }
    }
    Ok(keys)
}

fn from_jwk(fields: &Value) -> Result<Key, &'static str> {
    match Key::from_jwk(fields).ok().flatten() {
        Some(key) if key.fits(Algorithm::HS256) => Ok(key),
        Some(key) if key.key.family() != AlgorithmFamily::Hmac => Err(PUBLIC),
        _ => Err("has JSON that is not an `oct` key for HS256 signatures"),
    }
}

pub(crate) fn bytes(key: &DecodingKey) -> &[u8] {
    match key.kind() {
        DecodingKeyKind::SecretOrDer(bytes) => bytes,
        DecodingKeyKind::RsaModulusExponent { n, .. } => n,
    }
}

/// Recognizes PEM, OpenSSH's format, JWK, and DER: plain, in Base64 or hex, or after `NAME=`.
fn is_key(secret: &[u8]) -> bool {
    let text: String = String::from_utf8_lossy(secret).split_whitespace().collect();
    ["----BEGIN", "ssh-rsa", "ssh-ed25519", "ecdsa-sha2-", "\"kty\"", "\"keys\""].iter().any(|mark| text.contains(mark))
        || is_der(secret)
        || (text.len() >= BYTES_MIN && DecodingKey::from_base64_secret(&text).is_ok_and(|key| is_key(bytes(&key))))
        || from_hex(&text.replace(':', "")).is_some_and(|decoded| is_der(&decoded))
        || text.split('=').nth(1).is_some_and(|value| is_der_in_base64(value.trim_matches(['"', '\''])))
}

fn is_der_in_base64(unpadded: &str) -> bool {
    let padded = unpadded.to_owned() + &"=".repeat(unpadded.len().next_multiple_of(4) - unpadded.len());
    DecodingKey::from_base64_secret(&padded).is_ok_and(|key| is_der(bytes(&key)))
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok()).collect()
}

/// Whether the bytes are exactly one ASN.1 sequence that begins as keys and certificates do.
fn is_der(bytes: &[u8]) -> bool {
    let (length, rest) = match bytes {
        [0x30, 0x82, high, low, rest @ ..] => (u16::from_be_bytes([*high, *low]), rest),
        [0x30, 0x81, length, rest @ ..] | [0x30, length, rest @ ..] => (u16::from(*length), rest),
        _ => return false,
    };
    rest.len() == usize::from(length) && matches!(rest, [0x02, ..] | [0x30, _, 0x06, ..] | [0x30, 0x81 | 0x82, ..])
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn public_material_is_refused_in_other_spellings_too() {
        let hex = format!("302a300506032b6570032100{}", "ab".repeat(32));
        let assigned = format!("KEY=\"MCowBQYDK2VwAyEA{}=\"", "A".repeat(43));
        for public in [&hex, &assigned, "https://issuer.example/.well-known/jwks.json"] {
            assert!(parse(public.as_bytes()).is_err_and(|why| why.ends_with("a shared secret")), "{public}");
        }
        assert!(parse("ab".repeat(32).as_bytes()).is_ok());
    }
}
