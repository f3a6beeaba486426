//! Verifies JSON web tokens with public keys from a file, for the server and the gateway.
//!
//! An [`Issuer`] reads its keys again when the file changes. `signatures` checks a token's
//! signature, and `claims` its issuer, audience, lifetime and subject.

#![warn(missing_docs)]

mod claims;
mod signatures;

use std::{
    borrow::Cow,
    path::{Path, PathBuf},
    sync::{
        Arc, Once,
        atomic::{AtomicU64, Ordering},
    },
};

use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Validation, errors::ErrorKind, jwk::JwkSet};
use parking_lot::Mutex;

pub use crate::claims::LEEWAY;
use crate::{
    claims::{Claims, now},
    signatures::PROVIDER,
};

/// A larger file is the wrong file.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// No shared secrets: each server that could verify a token could also forge one.
const ALGORITHMS: [Algorithm; 9] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
    Algorithm::ES256,
    Algorithm::ES384,
    Algorithm::EdDSA,
];

/// The reason why an issuer's settings can't be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JwtError {
    /// The key file is unusable.
    #[error("{} {why}", .file.display())]
    Keys {
        /// Its name.
        file: PathBuf,
        /// The fault, as the rest of a sentence.
        why: String,
    },
    /// This algorithm isn't supported.
    #[error("{0:?} is no algorithm that is taken: RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, EdDSA are")]
    Algorithm(String),
}

/// An issuer whose tokens are accepted.
pub struct Issuer {
    file: PathBuf,
    name: String,
    audience: String,
    allowed: Vec<Algorithm>,
    keys: Mutex<Keys>,
    /// Counts the changes of the keys.
    generation: AtomicU64,
    /// The second since 1970 in which the file was read last.
    looked: AtomicU64,
}

struct Keys {
    contents: Vec<u8>,
    keys: Arc<[Key]>,
    /// Why the present file can't be used, if it can't.
    trouble: Option<String>,
}

struct Key {
    id: Option<String>,
    key: DecodingKey,
}

impl Issuer {
    /// Reads the keys from a PEM or JWKS file. Tokens must have `name` as `iss` and `audience` in
    /// `aud`. Empty `algorithms` allow all that are supported.
    ///
    /// # Errors
    /// An unusable file, or an unknown algorithm.
    pub fn new(file: &Path, name: &str, audience: &str, algorithms: &[String]) -> Result<Self, JwtError> {
        static INSTALLED: Once = Once::new();
        INSTALLED.call_once(|| {
            // A provider that is installed already works as well.
            let _ = PROVIDER.install_default();
        });
        let named = |name: &String| {
            let known = ALGORITHMS.into_iter().find(|known| format!("{known:?}").eq_ignore_ascii_case(name));
            known.ok_or_else(|| JwtError::Algorithm(name.clone()))
        };
        let allowed = match algorithms.is_empty() {
            true => ALGORITHMS.to_vec(),
            false => algorithms.iter().map(named).collect::<Result<_, _>>()?,
        };
        let contents = read(file)?;
        let keys = parse(file, &contents)?;
        if keys.is_empty() {
            let why = "has no public key that can be used".to_owned();
            return Err(JwtError::Keys { file: file.to_owned(), why });
        }
        Ok(Self {
            file: file.to_owned(),
            name: name.to_owned(),
            audience: audience.to_owned(),
            allowed,
            keys: Mutex::new(Keys { contents, keys: keys.into(), trouble: None }),
            generation: AtomicU64::new(0),
            looked: AtomicU64::new(now()),
        })
    }

    /// Returns the subject of a token, and its expiry in seconds since 1970.
    ///
    /// # Errors
    /// A sentence for the token's holder that says why it is refused.
    pub fn verify(&self, token: &str) -> Result<(String, u64), Cow<'static, str>> {
        self.generation();
        let header = jsonwebtoken::decode_header(token).map_err(|_| "the token is none that is taken here")?;
        if !self.allowed.contains(&header.alg) {
            let allowed = self.allowed.iter().map(|allowed| format!("{allowed:?}")).collect::<Vec<_>>().join(", ");
            return Err(format!("the token is signed by {:?}, and must be by one of {allowed}", header.alg).into());
        }
        let keys = self.keys.lock().keys.clone();
        let is_named = |key: &&Key| header.kid.is_some() && key.id == header.kid;
        let named = keys.iter().any(|key| is_named(&key));
        // The claims are checked here, since the library doesn't say what they must be.
        let mut signature_alone = Validation::new(header.alg);
        (signature_alone.validate_exp, signature_alone.validate_aud) = (false, false);
        signature_alone.required_spec_claims.clear();
        let fits = |key: &&Key| key.key.family() == header.alg.family() && (!named || is_named(key));
        for Key { key, .. } in keys.iter().filter(fits) {
            match jsonwebtoken::decode::<Claims>(token, key, &signature_alone) {
                Ok(token) => return token.claims.check(&self.name, &self.audience),
                // Its signature is right.
                Err(error) if matches!(error.kind(), ErrorKind::Json(_) | ErrorKind::Utf8(_)) => {
                    return Err("the token's claims are no JSON object".into());
                }
                Err(_) => {}
            }
        }
        Err("the token is signed by no key that is known here".into())
    }

    /// Returns how often the keys have changed. Reads the file at most once a second.
    pub fn generation(&self) -> u64 {
        let now = now();
        if self.looked.swap(now, Ordering::Relaxed) != now {
            self.reload();
        }
        self.generation.load(Ordering::Acquire)
    }

    /// Reads the file now. If it is unreadable, the previous keys stay in use.
    pub fn reload(&self) {
        let mut keys = self.keys.lock();
        let renewed = read(&self.file).and_then(|contents| {
            let same = contents == keys.contents;
            Ok((!same).then_some((parse(&self.file, &contents)?, contents)))
        });
        match renewed {
            Ok(None) => keys.trouble = None,
            Ok(Some((new, contents))) => {
                tracing::info!(keys = new.len(), "the keys of tokens were renewed");
                *keys = Keys { contents, keys: new.into(), trouble: None };
                self.generation.fetch_add(1, Ordering::Release);
            }
            Err(error) => {
                let trouble = Some(error.to_string());
                if keys.trouble != trouble {
                    tracing::warn!(%error, "the new keys of tokens can't be used; those from before are kept");
                    keys.trouble = trouble;
                }
            }
        }
    }
}

fn read(file: &Path) -> Result<Vec<u8>, JwtError> {
    let unusable = |why: String| JwtError::Keys { file: file.to_owned(), why };
    match std::fs::metadata(file) {
        Ok(found) if found.len() > FILE_BYTES_MAX => Err(unusable("is too large for a file of keys".to_owned())),
        Ok(_) => std::fs::read(file).map_err(|error| unusable(format!("can't be read: {error}"))),
        Err(error) => Err(unusable(format!("can't be read: {error}"))),
    }
}

/// Parses a JWKS document or a PEM file. An empty document is valid: it revokes all keys.
fn parse(file: &Path, contents: &[u8]) -> Result<Vec<Key>, JwtError> {
    let unusable = |why: String| JwtError::Keys { file: file.to_owned(), why };
    let text = ringfence_input::text(contents).unwrap_or_else(|_| String::from_utf8_lossy(contents).into_owned());
    let text = text.trim_start_matches('\u{feff}').trim();
    if text.starts_with('{') {
        let set: JwkSet = serde_json::from_str(text)
            .map_err(|error| unusable(format!("is no JWKS document, {{\"keys\": […]}}: {error}")))?;
        let usable = set.keys.iter().filter_map(|jwk| {
            let key = DecodingKey::from_jwk(jwk).ok().filter(|key| key.family() != AlgorithmFamily::Hmac)?;
            Some(Key { id: jwk.common.key_id.clone(), key })
        });
        return Ok(usable.collect());
    }
    let pem = text.as_bytes();
    let key = DecodingKey::from_rsa_pem(pem)
        .or_else(|_| DecodingKey::from_ec_pem(pem))
        .or_else(|_| DecodingKey::from_ed_pem(pem))
        .map_err(|_| {
            unusable("holds no public key: it must be PEM (-----BEGIN PUBLIC KEY-----), or a JWKS document".to_owned())
        })?;
    Ok(vec![Key { id: None, key }])
}
