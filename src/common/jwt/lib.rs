//! Verifies JSON web tokens for the server and the gateway. The public keys come from a file, or
//! from a document that the caller supplies.
//!
//! An [`Issuer`] reads its keys again when the file changes. The module `keys` parses the keys,
//! `signatures` checks a token's signature, and `claims` checks the token's issuer, audience,
//! lifetime and subject. `secrets` parses the gateway's shared secrets, which have their own file.

#![warn(missing_docs)]

mod claims;
mod keys;
mod secrets;
mod signatures;

use std::{
    borrow::Cow,
    path::{Path, PathBuf},
    sync::{
        Arc, Once,
        atomic::{AtomicU64, Ordering},
    },
};

use jsonwebtoken::{Algorithm, AlgorithmFamily, Validation, errors::ErrorKind};
use parking_lot::Mutex;
use serde::Deserialize as _;
use serde_json::Value;

pub use crate::claims::LEEWAY;
use crate::{
    claims::{Claims, now},
    keys::Key,
    signatures::PROVIDER,
};

/// The error for a token whose signature matches none of the keys.
pub const UNKNOWN_KEY: &str = "the token is signed by no key that is known here";
const NO_OBJECT: &str = "the token's claims are not a JSON object";

/// Maximum size of a key file. A larger one must be the wrong file.
const FILE_BYTES_MAX: u64 = 1 << 20;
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

/// The reason why an issuer's settings can't be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JwtError {
    /// The key file is unusable.
    #[error("{} {why}", .file.display())]
    Keys {
        /// The file's path.
        file: PathBuf,
        /// The problem, worded to be printed after the path.
        why: String,
    },
    /// This algorithm isn't supported.
    #[error("{0:?} is not a supported algorithm; use RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 or EdDSA")]
    Algorithm(String),
}

type Parser = fn(&[u8]) -> Result<Vec<Key>, String>;

/// An issuer whose tokens are accepted.
pub struct Issuer {
    file: Option<PathBuf>,
    name: String,
    audience: String,
    allowed: Vec<Algorithm>,
    keys: Mutex<Keys>,
    parser: Parser,
    /// Verifies HS256 tokens. It shares no key with this issuer, so a token can't choose to have a
    /// public key used as its secret.
    secret: Option<Box<Issuer>>,
    /// Counts the changes of the keys.
    generation: AtomicU64,
    /// The time at which the file was last read, in seconds since 1970.
    checked_at: AtomicU64,
}

#[derive(Default)]
struct Keys {
    contents: Vec<u8>,
    keys: Arc<[Key]>,
    /// Why the current key file is unusable; `None` if it is fine.
    trouble: Option<String>,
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
        let contents = read(file)?;
        let keys = parse(keys::parse, file, &contents)?;
        if keys.is_empty() {
            let why = "has no public key that can be used to verify signatures".to_owned();
            return Err(JwtError::Keys { file: file.to_owned(), why });
        }
        let keys = Mutex::new(Keys { contents, keys: keys.into(), trouble: None });
        Ok(Self { file: Some(file.to_owned()), allowed, keys, ..Self::without_keys(name, audience) })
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
            keys: Mutex::default(),
            parser: keys::parse,
            secret: None,
            generation: AtomicU64::new(0),
            checked_at: AtomicU64::new(now()),
        }
    }

    /// Also accepts HS256 tokens that are signed with the secret in this file. The file has the
    /// secret itself, or a JWKS document of `oct` keys, and is read again when it changes.
    ///
    /// # Errors
    /// An unusable file, a secret of less than 32 bytes, or a public key in place of a secret.
    pub fn with_secret(self, file: &Path) -> Result<Self, JwtError> {
        let contents = read(file)?;
        let keys = parse(secrets::parse, file, &contents)?;
        let unusable = |why: &str| Err(JwtError::Keys { file: file.to_owned(), why: why.to_owned() });
        if keys.is_empty() {
            return unusable("has no secret");
        }
        if self.publishes(&keys) {
            return unusable("has a secret that is also among the public keys");
        }
        let secret = Self {
            file: Some(file.to_owned()),
            allowed: vec![Algorithm::HS256],
            keys: Mutex::new(Keys { contents, keys: keys.into(), trouble: None }),
            parser: secrets::parse,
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
        let new = keys::parse(contents)?;
        let mut keys = self.keys.lock();
        if keys.contents != contents {
            *keys = Keys { contents: contents.to_vec(), keys: new.into(), trouble: None };
            self.generation.fetch_add(1, Ordering::Release);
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
        self.generation();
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
        self.generation();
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
        // library's errors don't say which value was expected.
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

    /// Returns how often the keys have changed. Reads the file at most once a second.
    pub fn generation(&self) -> u64 {
        let now = now();
        if self.checked_at.swap(now, Ordering::Relaxed) != now {
            self.reload();
        }
        self.generation.load(Ordering::Acquire)
    }

    /// Reads the file now. If it is unreadable, the previous keys stay in use.
    pub fn reload(&self) {
        let Some(file) = &self.file else { return };
        let mut keys = self.keys.lock();
        let renewed = read(file).and_then(|contents| {
            let same = contents == keys.contents;
            Ok((!same).then_some((parse(self.parser, file, &contents)?, contents)))
        });
        match renewed {
            Ok(None) => keys.trouble = None,
            Ok(Some((new, contents))) => {
                tracing::info!(keys = new.len(), "the JWT keys were reloaded");
                *keys = Keys { contents, keys: new.into(), trouble: None };
                self.generation.fetch_add(1, Ordering::Release);
            }
            Err(error) => {
                let trouble = Some(error.to_string());
                if keys.trouble != trouble {
                    tracing::warn!(%error, "the new JWT keys can't be used; the previous ones stay in use");
                    keys.trouble = trouble;
                }
            }
        }
    }
}

fn read(file: &Path) -> Result<Vec<u8>, JwtError> {
    let unusable = |why: String| JwtError::Keys { file: file.to_owned(), why };
    if std::fs::metadata(file).is_ok_and(|found| found.len() > FILE_BYTES_MAX) {
        return Err(unusable("is too large for a file of keys".to_owned()));
    }
    std::fs::read(file).map_err(|error| unusable(format!("can't be read: {error}")))
}

fn parse(parser: Parser, file: &Path, contents: &[u8]) -> Result<Vec<Key>, JwtError> {
    parser(contents).map_err(|why| JwtError::Keys { file: file.to_owned(), why })
}
