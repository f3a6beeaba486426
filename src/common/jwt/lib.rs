//! Verifies JSON web tokens for the server and the gateway. The public keys come from a file, or
//! from a document that the caller supplies.
//!
//! An [`Issuer`] takes new keys when the file changes (`key_file`). The module `keys` parses them,
//! `signatures` checks a token's signature, and `claims` checks the token's issuer, audience,
//! lifetime and subject. `secrets` parses the gateway's shared secrets, which have their own file.

#![warn(missing_docs)]

mod claims;
mod error;
mod key_file;
mod keys;
mod secrets;
mod signatures;

use std::{
    borrow::Cow,
    path::Path,
    sync::{Arc, Once},
};

use jsonwebtoken::{Algorithm, AlgorithmFamily, Validation, errors::ErrorKind};
use parking_lot::Mutex;
use serde::Deserialize as _;
use serde_json::Value;

use crate::{
    claims::Claims,
    key_file::{KeyFile, Keys},
    keys::Key,
    signatures::PROVIDER,
};
pub use crate::{claims::LEEWAY, error::JwtError};

/// The error for a token whose signature matches none of the keys.
pub const UNKNOWN_KEY: &str = "the token is signed by no key that is known here";
const NO_OBJECT: &str = "the token's claims are not a JSON object";

/// The supported algorithms. HMAC is left out, because with a shared secret every server that
/// verifies tokens could also forge them. Only [`Issuer::with_secret`] allows it.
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

/// An issuer whose tokens are accepted.
pub struct Issuer {
    file: Option<Arc<KeyFile>>,
    name: String,
    audience: String,
    allowed: Vec<Algorithm>,
    keys: Arc<Mutex<Keys>>,
    /// Verifies HS256 tokens. It shares no key with this issuer, so a token can't choose to have a
    /// public key used as its secret.
    secret: Option<Box<Issuer>>,
}

/// A token that has passed all checks.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Verified {
    /// The `sub` claim.
    pub subject: String,
    /// The `exp` claim, in seconds since 1970.
    pub expiry: u64,
    /// All claims, as a JSON object.
    pub claims: Value,
}

impl Issuer {
    /// Reads the keys from a PEM or JWKS file. Tokens must have `name` as `iss` and `audience` in
    /// `aud`. If `algorithms` is empty, all supported algorithms are allowed.
    ///
    /// # Errors
    /// An unusable file, or an unknown algorithm.
    pub fn new(file: &Path, name: &str, audience: &str, algorithms: &[String]) -> Result<Self, JwtError> {
        let named = |name: &String| {
            let known = ALGORITHMS.into_iter().find(|known| format!("{known:?}").eq_ignore_ascii_case(name));
            known.ok_or_else(|| JwtError::Algorithm(name.clone()))
        };
        let allowed = match algorithms.is_empty() {
            true => ALGORITHMS.to_vec(),
            false => algorithms.iter().map(named).collect::<Result<_, _>>()?,
        };
        let followed = KeyFile::open(file, keys::parse)?;
        let keys = followed.keys.clone();
        if keys.lock().keys.is_empty() {
            let why = "has no public key that can be used to verify signatures".to_owned();
            return Err(JwtError::Keys { file: file.to_owned(), why });
        }
        Ok(Self { file: Some(followed), allowed, keys, ..Self::without_keys(name, audience) })
    }

    /// Creates an issuer that gets its keys through [`Issuer::set_keys`], and allows all supported
    /// algorithms.
    pub fn without_keys(name: &str, audience: &str) -> Self {
        static INSTALLED: Once = Once::new();
        INSTALLED.call_once(|| {
            // Ignore the error: it means that another crypto provider is installed, which works
            // too.
            let _ = PROVIDER.install_default();
        });
        Self {
            file: None,
            name: name.to_owned(),
            audience: audience.to_owned(),
            allowed: ALGORITHMS.to_vec(),
            keys: Arc::default(),
            secret: None,
        }
    }

    /// Also accepts HS256 tokens that are signed with the secret in this file. The file has the
    /// secret itself, or a JWKS document of `oct` keys, and is read again when it changes.
    ///
    /// # Errors
    /// An unusable file, a secret of less than 32 bytes, or a public key in place of a secret.
    pub fn with_secret(self, file: &Path) -> Result<Self, JwtError> {
        let followed = KeyFile::open(file, secrets::parse)?;
        let keys = followed.keys.lock().keys.clone();
        let unusable = |why: &str| Err(JwtError::Keys { file: file.to_owned(), why: why.to_owned() });
        if keys.is_empty() {
            return unusable("has no secret");
        }
        if self.publishes(&keys) {
            return unusable("has a secret that is also among the public keys");
        }
        let secret = Self {
            keys: followed.keys.clone(),
            file: Some(followed),
            allowed: vec![Algorithm::HS256],
            ..Self::without_keys(&self.name, &self.audience)
        };
        Ok(Self { secret: Some(Box::new(secret)), ..self })
    }

    /// Whether one of these secrets is a bare public key of this issuer, which its form doesn't
    /// reveal.
    fn publishes(&self, secrets: &[Key]) -> bool {
        let public = self.keys.lock();
        secrets.iter().map(|secret| secrets::bytes(&secret.key)).any(|secret| {
            public.keys.iter().any(|key| secrets::bytes(&key.key) == secret)
                || public.contents.windows(secret.len()).any(|part| part == secret)
        })
    }

    /// If the secret's file is currently unusable, returns the reason. The previous secret stays in
    /// use meanwhile.
    pub fn secret_trouble(&self) -> Option<String> {
        self.secret.as_ref()?.trouble()
    }

    /// Replaces the keys with those of a JWKS document or PEM text.
    ///
    /// # Errors
    /// The problem, worded to be printed after the name of the file or URL that the keys came from.
    /// The previous keys stay in use.
    pub fn set_keys(&self, contents: &[u8]) -> Result<(), String> {
        let mut keys = self.keys.lock();
        if keys.generation == 0 || keys.contents != contents {
            keys.replace(contents.to_vec(), keys::parse_published(contents)?);
        }
        Ok(())
    }

    /// Whether there is any key that can verify a token.
    pub fn has_keys(&self) -> bool {
        !self.keys.lock().keys.is_empty()
    }

    /// If the key file is currently unusable, returns the reason. The previous keys stay in use
    /// meanwhile.
    pub fn trouble(&self) -> Option<String> {
        self.keys.lock().trouble.clone()
    }

    /// Returns the subject of a token, and its expiry in seconds since 1970.
    ///
    /// # Errors
    /// A sentence for the token's holder that says why the token is refused.
    pub fn verify(&self, token: &str) -> Result<(String, u64), Cow<'static, str>> {
        self.verify_claims(token).map(|token| (token.subject, token.expiry))
    }

    /// Like [`Issuer::verify`], but returns all claims.
    ///
    /// # Errors
    /// The same as for [`Issuer::verify`]. The error is [`UNKNOWN_KEY`] if fetching newer keys
    /// could help.
    pub fn verify_claims(&self, token: &str) -> Result<Verified, Cow<'static, str>> {
        let header = jsonwebtoken::decode_header(token).map_err(|_| "the token is not accepted here")?;
        if let Some(secret) = self.secret.as_ref().filter(|_| header.alg.family() == AlgorithmFamily::Hmac) {
            let verified = secret.verify_claims(token);
            // Either file may have changed since the start.
            let is_public = verified.is_ok() && self.publishes(&secret.keys.lock().keys);
            if is_public || verified.as_ref().is_err_and(|why| why == UNKNOWN_KEY) {
                return Err("the token is not signed with the shared secret".into());
            }
            return verified;
        }
        if !self.allowed.contains(&header.alg) {
            let allowed = self.allowed.iter().map(|allowed| format!("{allowed:?}")).collect::<Vec<_>>().join(", ");
            return Err(format!("the token is signed with {:?}, but must use one of {allowed}", header.alg).into());
        }
        let keys = self.keys.lock().keys.clone();
        let is_named = |key: &&Key| header.kid.is_some() && key.id == header.kid;
        let named = keys.iter().any(|key| is_named(&key));
        // Let the library check only the signature. We check the claims ourselves, because the
        // library refuses `nbf: null`, and its errors don't say which value was expected.
        let mut signature_alone = Validation::new(header.alg);
        (signature_alone.validate_exp, signature_alone.validate_aud) = (false, false);
        signature_alone.required_spec_claims.clear();
        let fits = |key: &&Key| key.fits(header.alg) && (!named || is_named(key));
        for Key { key, .. } in keys.iter().filter(fits) {
            match jsonwebtoken::decode::<Value>(token, key, &signature_alone) {
                Ok(token) => {
                    let claims = Claims::deserialize(&token.claims).ok().filter(|_| token.claims.is_object());
                    let (subject, expiry) = claims.ok_or(NO_OBJECT)?.check(&self.name, &self.audience)?;
                    return Ok(Verified { subject, expiry, claims: token.claims });
                }
                // The signature is valid, but the claims don't parse.
                Err(error) if matches!(error.kind(), ErrorKind::Json(_) | ErrorKind::Utf8(_)) => {
                    return Err(NO_OBJECT.into());
                }
                Err(_) => {}
            }
        }
        Err(UNKNOWN_KEY.into())
    }

    /// Returns how often the keys have changed.
    pub fn generation(&self) -> u64 {
        self.keys.lock().generation
    }

    /// Reads the file now. If it is unreadable, the previous keys stay in use.
    pub fn reload(&self) {
        self.file.iter().for_each(|file| file.reload());
    }
}
