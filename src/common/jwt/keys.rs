//! Reads public keys from PEM or JWKS, and honours a JWK's restrictions on its algorithm and use.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde::Deserialize;
use serde_json::Value;
use x509_parser::{
    oid_registry::{OID_EC_P256, OID_NIST_EC_P384, OID_PKCS1_RSAENCRYPTION, OID_SIG_ED25519},
    prelude::{FromDer as _, SubjectPublicKeyInfo, X509Certificate},
    public_key::RSAPublicKey,
};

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

    /// Returns `None` for a key that isn't meant to verify signatures.
    pub fn from_jwk(fields: &Value) -> Result<Option<Self>, Flaw> {
        let may_verify = |operations: &Value| operations.as_array().is_some_and(|all| all.contains(&"verify".into()));
        let field = |name: &str| fields.get(name).filter(|value| !value.is_null());
        let text = |name: &str| field(name).and_then(Value::as_str);
        let encrypts =
            text("alg").is_some_and(|name| ["RSA-OAEP", "RSA1_5", "ECDH-"].iter().any(|it| name.starts_with(it)));
        if encrypts || field("use").is_some_and(|purpose| purpose != "sig") || !field("key_ops").is_none_or(may_verify)
        {
            return Ok(None);
        }
        let bytes = |name: &str| {
            // Issuers also write padding, line breaks, and the standard alphabet.
            let cleaned =
                text(name).map(|it| it.replace(['=', '\r', '\n', ' '], "").replace('+', "-").replace('/', "_"));
            let decoded = cleaned.and_then(|it| URL_SAFE_NO_PAD.decode(it).ok());
            decoded.ok_or_else(|| Flaw::Damaged(format!("has no \"{name}\" in Base64")))
        };
        let point = |size| match [bytes("x")?, bytes("y")?].map(|it| padded(&it, size)) {
            [Some(x), Some(y)] => Ok(DecodingKey::from_ec_der(&[&[UNCOMPRESSED][..], &x, &y].concat())),
            _ => Err(damaged("has coordinates that are too long for its curve")),
        };
        let key = match (text("kty").ok_or_else(|| damaged("has no \"kty\""))?, text("crv")) {
            ("RSA", _) => rsa(&bytes("n")?, &bytes("e")?)?,
            ("EC", Some("P-256")) => point(32)?,
            ("EC", Some("P-384")) => point(48)?,
            ("OKP", Some("Ed25519")) => ed25519(&bytes("x")?)?,
            ("OKP", Some("X25519" | "X448")) => return Ok(None),
            ("oct", _) => DecodingKey::from_secret(&bytes("k")?).map_err(|_| damaged("is empty"))?,
            _ => return Err(Flaw::Unsupported(OTHER_KIND.to_owned())),
        };
        let algorithm = field("alg").map(|name| {
            // RFC 9864 defines `Ed25519` as another name for EdDSA on that curve.
            let known = if name == "Ed25519" { Some(Algorithm::EdDSA) } else { name.as_str()?.parse().ok() };
            known.filter(|known: &Algorithm| known.family() == key.family())
        });
        let unfit =
            || Flaw::Unsupported(format!("has the \"alg\" {}, which is unknown or doesn't fit it", fields["alg"]));
        let algorithm = algorithm.map(|known| known.ok_or_else(unfit)).transpose()?;
        Ok(Some(Self { id: text("kid").map(str::to_owned), key, algorithm }))
    }

    fn from_pem(text: &str) -> Result<Self, Flaw> {
        let block = pem::parse(text).map_err(|error| Flaw::Damaged(format!("is damaged: {error}")))?;
        let der = block.contents();
        let key = match block.tag() {
            "PUBLIC KEY" => SubjectPublicKeyInfo::from_der(der).ok().map(|(_, info)| from_info(&info)),
            "CERTIFICATE" => X509Certificate::from_der(der).ok().map(|(_, it)| from_info(it.public_key())),
            "RSA PUBLIC KEY" => Some(from_pkcs1(der)),
            tag if tag.ends_with("PRIVATE KEY") => {
                return Err(damaged("is a private key; `openssl pkey -pubout` prints its public key"));
            }
            _ => return Err(damaged("is neither a public key nor a certificate")),
        };
        Ok(Self { id: None, key: key.ok_or_else(|| damaged("is damaged"))??, algorithm: None })
    }
}

/// Begins a point on a curve that has both coordinates.
const UNCOMPRESSED: u8 = 4;
const OTHER_KIND: &str = "isn't of a supported kind: RSA, P-256, P-384 or Ed25519";

/// Why a key can verify no token. The text follows the key's name.
pub(crate) enum Flaw {
    Damaged(String),
    Unsupported(String),
}

fn damaged(why: &str) -> Flaw {
    Flaw::Damaged(why.to_owned())
}

fn from_info(info: &SubjectPublicKeyInfo<'_>) -> Result<DecodingKey, Flaw> {
    let (kind, bytes) = (&info.algorithm.algorithm, &*info.subject_public_key.data);
    let curve = info.algorithm.parameters.as_ref().and_then(|parameters| parameters.as_oid().ok());
    let is_on_curve = curve.is_some_and(|curve| curve == OID_EC_P256 || curve == OID_NIST_EC_P384);
    match bytes {
        _ if *kind == OID_PKCS1_RSAENCRYPTION => from_pkcs1(bytes),
        _ if *kind == OID_SIG_ED25519 => ed25519(bytes),
        [UNCOMPRESSED, ..] if is_on_curve => Ok(DecodingKey::from_ec_der(bytes)),
        _ if is_on_curve => Err(damaged("is compressed; `openssl ec -pubin -conv_form uncompressed` converts it")),
        _ => Err(Flaw::Unsupported(OTHER_KIND.to_owned())),
    }
}

fn from_pkcs1(der: &[u8]) -> Result<DecodingKey, Flaw> {
    let (_, key) = RSAPublicKey::from_der(der).map_err(|_| damaged("is damaged"))?;
    rsa(key.modulus, key.exponent)
}

fn rsa(modulus: &[u8], exponent: &[u8]) -> Result<DecodingKey, Flaw> {
    let modulus = trimmed(modulus);
    match modulus.len() * 8 {
        2048..=8192 => Ok(DecodingKey::from_rsa_raw_components(modulus, trimmed(exponent))),
        bits => Err(Flaw::Unsupported(format!("has {bits} bits, and an RSA key needs 2048 to 8192"))),
    }
}

fn ed25519(bytes: &[u8]) -> Result<DecodingKey, Flaw> {
    if bytes.len() == 32 { Ok(DecodingKey::from_ed_der(bytes)) } else { Err(damaged("doesn't have 32 bytes")) }
}

/// Drops a number's leading zeros. Java and DER write one for the sign.
fn trimmed(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

/// Writes a number in exactly this many bytes, if it fits.
fn padded(number: &[u8], size: usize) -> Option<Vec<u8>> {
    let number = trimmed(number);
    Some([&vec![0; size.checked_sub(number.len())?][..], number].concat())
}

/// Parses a JWKS document or PEM keys. An empty document is valid: it revokes all keys. The error
/// text is meant to be printed after the name of the file or URL that the keys came from.
///
/// One key that can't work fails the whole file. Skipping that key would in effect revoke it, while
/// a failure keeps the previous keys in use.
pub(crate) fn parse(contents: &[u8]) -> Result<Vec<Key>, String> {
    parse_with(contents, Err)
}

/// Like [`parse`], for a document that its issuer publishes. The operator can't edit that, so keys
/// of unsupported kinds are only logged.
pub(crate) fn parse_published(contents: &[u8]) -> Result<Vec<Key>, String> {
    parse_with(contents, |why| {
        tracing::warn!("a JWT key can't be used: the issuer's document {why}");
        Ok(())
    })
}

fn parse_with(contents: &[u8], unsupported: fn(String) -> Result<(), String>) -> Result<Vec<Key>, String> {
    #[derive(Deserialize)]
    struct Document {
        keys: Vec<Value>,
    }
    let text = ringfence_input::text(contents).unwrap_or_else(|_| String::from_utf8_lossy(contents).into_owned());
    let text = ringfence_input::values::trim(&text);
    let found: Vec<_> = if text.starts_with('{') {
        let unusable = |error: serde_json::Error| format!("is not a JWKS document, {{\"keys\": […]}}: {error}");
        let Document { keys } = serde_json::from_str(text).map_err(unusable)?;
        keys.iter().map(|fields| (fields.get("kid").cloned(), Key::from_jwk(fields))).collect()
    } else if text.contains("-----BEGIN") {
        // Each block is parsed alone, because the parser skips one that has no end.
        let blocks = text.split("-----BEGIN").skip(1).map(|rest| format!("-----BEGIN{rest}"));
        blocks.map(|block| (None, Key::from_pem(&block).map(Some))).collect()
    } else {
        return Err("holds no public key: it must be PEM (-----BEGIN PUBLIC KEY-----), or a JWKS document".to_owned());
    };
    let mut keys = Vec::new();
    for (number, (id, key)) in (1..).zip(found) {
        let id = id.map(|id| format!(" ({id})")).unwrap_or_default();
        let named = |why| format!("has an unusable key: number {number}{id} {why}");
        match key {
            Ok(key) => keys.extend(key.filter(|key| key.key.family() != AlgorithmFamily::Hmac)),
            Err(Flaw::Unsupported(why)) => unsupported(named(why))?,
            Err(Flaw::Damaged(why)) => return Err(named(why)),
        }
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the algorithms that an RSA key accepts if its JWK has these additional fields.
    fn verifies(fields: &str) -> Vec<Algorithm> {
        let modulus = URL_SAFE_NO_PAD.encode([0xff; 256]);
        let document = format!(r#"{{"keys":[{{"kty":"RSA","n":"{modulus}","e":"AQAB"{fields}}}]}}"#);
        let keys = parse_published(document.as_bytes()).unwrap();
        let tried = [Algorithm::RS256, Algorithm::PS256, Algorithm::ES256];
        tried.into_iter().filter(|algorithm| keys.iter().any(|key| key.fits(*algorithm))).collect()
    }

    #[test]
    fn a_marked_document_may_have_a_byte_of_another_encoding() {
        assert!(parse(b"\xef\xbb\xbf{\"note\": \"M\xfcller\", \"keys\": []}").is_ok());
    }

    fn document(keys: &[Value]) -> Vec<u8> {
        serde_json::json!({ "keys": keys }).to_string().into()
    }

    fn material(contents: &[u8]) -> Vec<Vec<u8>> {
        parse(contents).unwrap().iter().map(|key| crate::secrets::bytes(&key.key).to_vec()).collect()
    }

    fn ed25519_pem(byte: u8) -> String {
        let head = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";
        pem::encode(&pem::Pem::new("PUBLIC KEY", [&head[..], &[byte; 32]].concat()))
    }

    #[test]
    fn each_key_counts_however_it_is_written() {
        let both = format!("# the new key\n{}\n{}", ed25519_pem(1), ed25519_pem(2).replace("\r\n", " "));
        assert_eq!(material(both.as_bytes()), [[1; 32], [2; 32]]);

        let (modulus, standard) = ([0xff; 256], base64::engine::general_purpose::STANDARD);
        for n in [standard.encode(modulus), URL_SAFE_NO_PAD.encode([&[0][..], &modulus].concat())] {
            assert_eq!(material(&document(&[serde_json::json!({"kty": "RSA", "n": n, "e": "AQAB"})])), [modulus]);
        }
        let (x, y) = (standard.encode([7; 31]), standard.encode([&[0][..], &[0xff; 32]].concat()));
        let point = material(&document(&[serde_json::json!({"kty": "EC", "crv": "P-256", "x": x, "y": y})]));
        assert_eq!(point, [[&[UNCOMPRESSED, 0][..], &[7; 31], &[0xff; 32]].concat()]);
    }

    #[test]
    fn a_key_that_cannot_work_is_named() {
        let good = serde_json::json!({"kty": "OKP", "crv": "Ed25519", "x": "A".repeat(43)});
        let second = |key: Value| document(&[good.clone(), key]);
        let weak = second(serde_json::json!({"kty": "RSA", "kid": "old", "n": "AQAB", "e": "AQAB"}));
        let after_good = |text: String| (ed25519_pem(1) + &text).into_bytes();
        for (contents, why) in [
            (weak.clone(), "number 2 (\"old\") has 24 bits"),
            (second(serde_json::json!({"kty": "EC", "crv": "P-521"})), "number 2 isn't of a supported kind"),
            (second(serde_json::json!({"kty": "RSA", "n": "?", "e": "AQAB"})), "number 2 has no \"n\""),
            (after_good(ed25519_pem(2).replace("PUBLIC", "PRIVATE")), "number 2 is a private key"),
            (after_good(ed25519_pem(2)[..50].to_owned()), "number 2 is damaged"),
        ] {
            let refusal = parse(&contents).err().unwrap();
            assert!(refusal.contains(why), "{refusal}");
        }
        assert_eq!(parse_published(&weak).unwrap().len(), 1, "an issuer's other keys still work");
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
