//! Reads public keys from PEM or JWKS, and honours a JWK's restrictions on its algorithm and use.

use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, jwk::Jwk};
use serde::Deserialize;
use serde_json::Value;

pub(crate) struct Key {
    pub id: Option<String>,
    pub key: DecodingKey,
    /// If the JWK names an algorithm, the key verifies only that one (RFC 8725, section 3.1).
    pub algorithm: Option<Algorithm>,
}

impl Key {
    pub fn fits(&self, algorithm: Algorithm) -> bool {
        self.key.family() == algorithm.family() && self.algorithm.is_none_or(|own| own == algorithm)
    }

    /// Returns `None` for a key of an unknown kind, or a key that isn't allowed to verify
    /// signatures.
    pub fn from_jwk(fields: &Value) -> Option<Self> {
        let may_verify = |operations: &Value| operations.as_array().is_some_and(|all| all.contains(&"verify".into()));
        let field = |name: &str| fields.get(name).filter(|value| !value.is_null());
        if field("use").is_some_and(|purpose| purpose != "sig") || !field("key_ops").is_none_or(may_verify) {
            return None;
        }
        let algorithm = match field("alg") {
            None => None,
            // RFC 9864 defines `Ed25519` as another name for EdDSA on that curve.
            Some(name) if name == "Ed25519" => Some(Algorithm::EdDSA),
            Some(name) => Some(name.as_str()?.parse().ok()?),
        };
        let jwk = Jwk::deserialize(fields).ok()?;
        let key = DecodingKey::from_jwk(&jwk).ok()?;
        Some(Self { id: jwk.common.key_id, key, algorithm })
    }
}

/// Parses a JWKS document or a PEM file. An empty document is valid: it revokes all keys. The error
/// text is meant to be printed after the name of the file or URL that the keys came from.
pub(crate) fn parse(contents: &[u8]) -> Result<Vec<Key>, String> {
    #[derive(Deserialize)]
    struct Document {
        keys: Vec<Value>,
    }
    let text = ringfence_input::text(contents).unwrap_or_else(|_| String::from_utf8_lossy(contents).into_owned());
    let text = text.trim_start_matches('\u{feff}').trim();
    if text.starts_with('{') {
        let unusable = |error: serde_json::Error| format!("is not a JWKS document, {{\"keys\": […]}}: {error}");
        let Document { keys } = serde_json::from_str(text).map_err(unusable)?;
        // Refuse the whole document if a key is damaged. Skipping that key would in effect revoke
        // it, while refusing keeps the previous keys in use.
        keys.iter().try_for_each(|fields| Jwk::deserialize(fields).map(drop)).map_err(unusable)?;
        return Ok(keys
            .iter()
            .filter_map(Key::from_jwk)
            .filter(|key| key.key.family() != AlgorithmFamily::Hmac)
            .collect());
    }
    let pem = text.as_bytes();
    let key = DecodingKey::from_rsa_pem(pem)
        .or_else(|_| DecodingKey::from_ec_pem(pem))
        .or_else(|_| DecodingKey::from_ed_pem(pem))
        .map_err(|_| "holds no public key: it must be PEM (-----BEGIN PUBLIC KEY-----), or a JWKS document")?;
    Ok(vec![Key { id: None, key, algorithm: None }])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the algorithms that an RSA key accepts if its JWK has these additional fields.
    fn verifies(fields: &str) -> Vec<Algorithm> {
        let keys = parse(format!(r#"{{"keys":[{{"kty":"RSA","n":"AQAB","e":"AQAB"{fields}}}]}}"#).as_bytes()).unwrap();
        let tried = [Algorithm::RS256, Algorithm::PS256, Algorithm::ES256];
        tried.into_iter().filter(|algorithm| keys.iter().any(|key| key.fits(*algorithm))).collect()
    }

    #[test]
    fn a_marked_document_may_have_a_byte_of_another_encoding() {
        assert!(parse(b"\xef\xbb\xbf{\"note\": \"M\xfcller\", \"keys\": []}").is_ok());
    }

    #[test]
    fn a_key_verifies_only_what_its_fields_allow() {
        for fields in ["", r#","use":"sig""#, r#","key_ops":["sign","verify"]"#] {
            assert_eq!(verifies(fields), [Algorithm::RS256, Algorithm::PS256], "{fields}");
        }
        assert_eq!(verifies(r#","alg":"PS256""#), [Algorithm::PS256]);
        for fields in [r#","use":"enc""#, r#","key_ops":["encrypt"]"#, r#","alg":"RSA-OAEP""#, r#","alg":"ES256""#] {
            assert_eq!(verifies(fields), [], "{fields}");
        }
    }
}
