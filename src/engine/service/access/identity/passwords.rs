//! The stored form of passwords.
//!
//! Argon2id derives a key pair from a password and its salt, and the state keeps only the public
//! key. An attacker with the state or a backup can't forge tokens. The attacker can only guess
//! passwords, and must run argon2id for each guess.

use argon2::{Algorithm, Argon2, Params, Version};
use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use bytes::Bytes;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use ringfence_core::Refusal;

pub const PASSWORD_BYTES_MAX: usize = 1024;
/// The algorithm name at the start of a password record. Records use the usual `$`-separated format
/// of password hashes.
const KIND: &str = "argon2id-ed25519";
const SALT_BYTES: usize = 16;
/// Argon2id's parameters, as OWASP recommends: 19 MiB, two passes, one thread.
const COST: (u32, u32, u32) = (19 * 1024, 2, 1);

/// The signing key of a verified password.
pub(crate) struct Password(Ed25519KeyPair);

/// Creates the stored record for a new password.
pub(crate) fn record(password: &str) -> Result<Bytes, Refusal> {
    if password.is_empty() || password.len() > PASSWORD_BYTES_MAX {
        return Err(Refusal::InvalidArgument(format!("a password must have 1 to {PASSWORD_BYTES_MAX} bytes")));
    }
    let salt: [u8; SALT_BYTES] = rand::random();
    let key = key(password, &salt, COST)
        .ok_or_else(|| Refusal::InvalidArgument("not enough memory to hash the password".to_owned()))?;
    let (memory, times, threads) = COST;
    let (salt, key) = (STANDARD_NO_PAD.encode(salt), STANDARD_NO_PAD.encode(key.public_key()));
    Ok(format!("${KIND}$v=19$m={memory},t={times},p={threads}${salt}${key}").into())
}

struct Record {
    cost: (u32, u32, u32),
    salt: Vec<u8>,
    public: Vec<u8>,
}

impl Record {
    fn read(record: &[u8]) -> Option<Self> {
        let mut parts = std::str::from_utf8(record).ok()?.strip_prefix('$')?.split('$');
        let mut next = || parts.next();
        if (next()?, next()?) != (KIND, "v=19") {
            return None;
        }
        let mut cost = next()?.split(',');
        let mut number = |name: &str| cost.next()?.strip_prefix(name)?.parse().ok();
        let cost = (number("m=")?, number("t=")?, number("p=")?);
        let mut bytes = || STANDARD_NO_PAD.decode(next()?).ok();
        Some(Self { cost, salt: bytes()?, public: bytes()? })
    }
}

impl Password {
    /// Verifies a password against a record; returns `None` if the password is wrong. The check
    /// takes just as long if the record is missing or invalid.
    pub(crate) fn open(password: &str, record: &[u8]) -> Option<Self> {
        let Some(record) = Record::read(record) else {
            key(password, &[0; SALT_BYTES], COST);
            return None;
        };
        let key = key(password, &record.salt, record.cost)?;
        (key.public_key().as_ref() == record.public).then_some(Self(key))
    }

    pub(super) fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.0.sign(message).as_ref().to_vec()
    }
}

/// Whether the message was signed with the key derived from this record's password.
pub(super) fn has_signed(record: &[u8], message: &[u8], signature: &[u8]) -> bool {
    Record::read(record)
        .is_some_and(|record| UnparsedPublicKey::new(&ED25519, record.public).verify(message, signature).is_ok())
}

fn key(password: &str, salt: &[u8], (memory, times, threads): (u32, u32, u32)) -> Option<Ed25519KeyPair> {
    let mut seed = [0; 32];
    let params = Params::new(memory, times, threads, Some(seed.len())).ok()?;
    let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
    argon2.hash_password_into(password.as_bytes(), salt, &mut seed).ok()?;
    Ed25519KeyPair::from_seed_unchecked(&seed).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_right_password_signs_and_its_record_verifies() {
        let (record, other) = (record("secret").unwrap(), record("secret").unwrap());
        assert_ne!(record, other, "each has a salt");
        assert!(Password::open("Secret", &record).is_none() && Password::open("secret", b"").is_none());
        let signature = Password::open("secret", &record).unwrap().sign(b"said");
        assert!(has_signed(&record, b"said", &signature));
        assert!(!has_signed(&record, b"said so", &signature) && !has_signed(&other, b"said", &signature));
        assert!(!has_signed(b"", b"said", &signature));
        assert!(super::record("").is_err());
    }
}
