//! Validates a token's claims. An error names the claim that is wrong.

use std::{borrow::Cow, time::UNIX_EPOCH};

use serde::Deserialize;
use serde_json::Value;

type Rejection = Cow<'static, str>;

/// The allowed clock skew, in seconds.
pub const LEEWAY: u64 = 60;
/// Maximum bytes of a claim that an error message quotes.
const QUOTED_BYTES_MAX: usize = 200;

/// The claims of a token whose signature is valid. A missing claim is `Value::Null`.
#[derive(Deserialize)]
pub(super) struct Claims {
    #[serde(default)]
    iss: Value,
    #[serde(default)]
    aud: Value,
    #[serde(default)]
    sub: Value,
    #[serde(default)]
    exp: Value,
    #[serde(default)]
    nbf: Value,
}

impl Claims {
    /// Validates the claims. Returns the subject, and the expiry time in seconds since 1970.
    ///
    /// # Errors
    /// A message that names the missing or wrong claim, and its required value.
    pub fn check(self, issuer: &str, audience: &str) -> Result<(String, u64), Rejection> {
        let Self { iss, aud, sub, exp, nbf } = self;
        let (issuer, audience) = (Value::from(issuer), Value::from(audience));
        if iss.is_null() {
            return Err(format!("the token lacks its issuer: iss must be {issuer}").into());
        }
        if !is_or_has(&iss, &issuer) {
            return Err(
                format!("the token is from another issuer: iss is {}, and must be {issuer}", quoted(&iss)).into()
            );
        }
        if aud.is_null() {
            return Err(format!("the token lacks its audience: aud must be or contain {audience}").into());
        }
        if !is_or_has(&aud, &audience) {
            let aud = quoted(&aud);
            return Err(
                format!("the token is for another audience: aud is {aud}, and must be or contain {audience}").into()
            );
        }
        let (until, now) = (seconds("exp", &exp)?, now());
        let until = until.ok_or("the token lacks its expiry time: exp must be a number of seconds since 1970")?;
        if until.saturating_add(LEEWAY) < now {
            return Err("the token has expired".into());
        }
        if seconds("nbf", &nbf)?.is_some_and(|from| from > now.saturating_add(LEEWAY)) {
            return Err("the token isn't valid yet".into());
        }
        match sub {
            Value::String(subject) if !subject.is_empty() => Ok((subject, until)),
            Value::Null => Err("the token names nobody: it lacks sub, which must be the name of a user".into()),
            sub => {
                Err(format!("the token names nobody: sub is {}, and must be the name of a user", quoted(&sub)).into())
            }
        }
    }
}

fn is_or_has(claim: &Value, expected: &Value) -> bool {
    claim == expected || claim.as_array().is_some_and(|all| all.contains(expected))
}

/// Reads a time claim in seconds since 1970. `None` if the claim is missing.
fn seconds(name: &str, claim: &Value) -> Result<Option<u64>, Rejection> {
    if claim.is_null() {
        return Ok(None);
    }
    let number = claim.as_f64().filter(|number| *number >= 0.0);
    let wrong = || format!("the token's {name} is {}, and must be a number of seconds since 1970", quoted(claim));
    // The cast drops the fraction, and saturates at the largest integer.
    number.map(|number| Some(number as u64)).ok_or_else(|| wrong().into())
}

/// Formats a claim as JSON, so that it can't be mistaken for part of the message.
fn quoted(claim: &Value) -> String {
    let mut text = claim.to_string();
    if text.len() > QUOTED_BYTES_MAX {
        text.truncate(text.floor_char_boundary(QUOTED_BYTES_MAX));
        text.push('…');
    }
    text
}

/// The wall clock, in seconds since 1970.
pub(super) fn now() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs())
}
