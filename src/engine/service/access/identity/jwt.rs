//! Turns JSON web tokens from an external issuer into principals.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

pub use ringfence_jwt::JwtError;
use ringfence_jwt::LEEWAY;

use crate::access::{
    authorization::{Principal, Rejection},
    issuer::JwtSettings,
};

pub struct Issuer(ringfence_jwt::Issuer);

impl Issuer {
    /// Creates the issuer, and reads its keys.
    ///
    /// # Errors
    /// An unusable key file, or an unknown algorithm.
    pub fn new(settings: &JwtSettings) -> Result<Self, JwtError> {
        ringfence_jwt::Issuer::new(&settings.keys, &settings.issuer, &settings.audience, &settings.algorithms).map(Self)
    }

    /// Verifies a token, and returns the principal that it names.
    pub(super) fn principal(self: &Arc<Self>, token: &str) -> Result<Principal, Rejection> {
        let generation = self.0.generation();
        let (subject, until) = self.0.verify(token)?;
        let (issuer, token, taken_by) = (self.clone(), token.to_owned(), AtomicU64::new(generation));
        let recheck = move || {
            let generation = issuer.0.generation();
            if taken_by.load(Ordering::Relaxed) != generation {
                issuer.0.verify(&token)?;
                taken_by.store(generation, Ordering::Relaxed);
            }
            Ok(())
        };
        Ok(Principal::of_issuer(subject, until, LEEWAY, Box::new(recheck)))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
    use ring::{
        rand::SystemRandom,
        signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _},
    };
    use serde_json::{Value, json};

    use super::*;
    use crate::{
        Service,
        access::authorization::{Need, principal::now},
        fake::enforcing,
    };

    /// A test issuer that signs tokens.
    struct Giver(EcdsaKeyPair, SystemRandom);

    impl Giver {
        fn new() -> Self {
            let random = SystemRandom::new();
            let document = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
            let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, document.as_ref(), &random);
            Self(key.unwrap(), random)
        }

        fn jwk(&self) -> Value {
            let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
            let encoded = |bytes| URL_SAFE_NO_PAD.encode(bytes);
            json!({"kty": "EC", "crv": "P-256", "kid": "1", "alg": "ES256", "x": encoded(x), "y": encoded(y)})
        }

        fn give(&self, algorithm: &str, claims: &Value) -> String {
            let header = json!({"alg": algorithm, "typ": "JWT", "kid": "1"});
            let said = [&header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
            let signature = self.0.sign(&self.1, said.as_bytes()).unwrap();
            format!("{said}.{}", URL_SAFE_NO_PAD.encode(signature))
        }
    }

    /// Writes the keys of `givers` to this file, and returns an issuer that reads them from there.
    fn issuer(file: &Path, givers: &[&Giver]) -> Arc<Issuer> {
        write_keys(file, givers);
        Arc::new(Issuer::new(&settings(file)).unwrap())
    }

    fn settings(file: &Path) -> JwtSettings {
        JwtSettings {
            keys: file.to_owned(),
            issuer: "issuer".to_owned(),
            audience: "ringfence".to_owned(),
            algorithms: vec!["es256".to_owned()],
        }
    }

    fn write_keys(file: &Path, givers: &[&Giver]) {
        let secret = json!({"kty": "oct", "k": "c2VjcmV0"});
        let keys: Vec<Value> = givers.iter().map(|giver| giver.jwk()).chain([secret]).collect();
        std::fs::write(file, json!({ "keys": keys }).to_string()).unwrap();
    }

    fn good_claims() -> Value {
        json!({"sub": "alice", "iss": "issuer", "aud": ["x", "ringfence"], "exp": now() + 60})
    }

    #[test]
    fn a_rejected_token_gets_an_error_that_names_the_bad_claim() {
        let (giver, stranger) = (Giver::new(), Giver::new());
        let file = tempfile::NamedTempFile::new().unwrap();
        let issuer = issuer(file.path(), &[&giver]);
        let good = good_claims();
        assert_eq!(issuer.principal(&giver.give("ES256", &good)).unwrap().name(), "alice");
        for (claim, odd) in [("nbf", Value::Null), ("aud", json!(["ringfence", 1])), ("exp", json!(1e30))] {
            let mut claims = good.clone();
            claims[claim] = odd;
            assert!(issuer.principal(&giver.give("ES256", &claims)).is_ok(), "{claims}");
        }
        let why = |token: &str| issuer.principal(token).map(|_| ()).unwrap_err().into_owned();
        for (claim, value, expected) in [
            ("exp", Value::Null, "lacks its expiry time: exp must be a number of seconds"),
            ("exp", json!("soon"), r#"exp is "soon", and must be a number of seconds"#),
            ("exp", json!(now() - 3600), "the token has expired"),
            ("nbf", json!(now() + 3600), "the token isn't valid yet"),
            ("iss", Value::Null, r#"lacks its issuer: iss must be "issuer""#),
            ("iss", json!("issuer/"), r#"iss is "issuer/", and must be "issuer""#),
            ("aud", Value::Null, r#"lacks its audience: aud must be or contain "ringfence""#),
            ("aud", json!(["other"]), r#"aud is ["other"], and must be or contain "ringfence""#),
            ("sub", Value::Null, "names nobody: it lacks sub"),
            ("sub", json!(""), r#"names nobody: sub is """#),
            ("sub", json!(7), "names nobody: sub is 7"),
        ] {
            let mut claims = good.clone();
            claims[claim] = value;
            let why = why(&giver.give("ES256", &claims));
            assert!(why.contains(expected), "{why}, not {expected}");
        }
        assert!(why(&stranger.give("ES256", &good)).contains("signed by no key that is known here"));
        assert!(why(&giver.give("ES384", &good)).contains("signed with ES384, but must use one of ES256"));
        for token in [giver.give("HS256", &good), giver.give("none", &good), "a.b.c".to_owned(), String::new()] {
            assert!(issuer.principal(&token).is_err(), "{token}");
        }
        let algorithms = vec!["HS256".to_owned()];
        assert!(Issuer::new(&JwtSettings { algorithms, ..settings(file.path()) }).is_err());
        write_keys(file.path(), &[]);
        assert!(Issuer::new(&settings(file.path())).is_err(), "a shared secret is no public key");
    }

    #[tokio::test]
    async fn a_cached_token_is_refused_once_its_key_is_removed() {
        let (old, new) = (Giver::new(), Giver::new());
        let file = tempfile::NamedTempFile::new().unwrap();
        let issuer = issuer(file.path(), &[&old, &new]);
        let service = enforcing(Vec::new()).1("");
        let by = |giver: &Giver| service.for_principal(issuer.principal(&giver.give("ES256", &good_claims())).unwrap());
        let (by_old, by_new) = (by(&old), by(&new));
        let is_taken = |by: &Service| by.check_locally(&Need::Login).is_ok();
        assert!(is_taken(&by_old) && is_taken(&by_new));
        for (keys, old_is_taken, new_is_taken) in
            [(&[&new][..], false, true), (&[&old], true, false), (&[], false, false)]
        {
            write_keys(file.path(), keys);
            issuer.0.reload();
            assert_eq!((is_taken(&by_old), is_taken(&by_new)), (old_is_taken, new_is_taken));
        }
        write_keys(file.path(), &[&old]);
        issuer.0.reload();
        std::fs::write(file.path(), "{").unwrap();
        issuer.0.reload();
        assert!(is_taken(&by_old), "half a file changes nothing");
    }
}
