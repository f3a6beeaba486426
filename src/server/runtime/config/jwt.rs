//! Reads and checks the settings for an external JWT issuer.

use std::path::PathBuf;

use ringfence_service::JwtSettings;
#[cfg(not(madsim))]
use ringfence_service::identity::{self, JwtError};

use super::read::Reader;

/// Reads the `jwt_` settings. The key file, the issuer and the audience must be set together.
pub fn read(reader: &mut Reader<'_>) -> Option<JwtSettings> {
    const NEEDED: [&str; 3] = ["jwt_keys", "jwt_issuer", "jwt_audience"];
    let is_given = |reader: &Reader<'_>, key| reader.values.get(key).is_some();
    if !NEEDED.iter().chain(&["jwt_algorithms"]).any(|key| is_given(reader, key)) {
        return None;
    }
    for key in NEEDED {
        if !is_given(reader, key) {
            reader.missing(key, "given, since jwt_keys, jwt_issuer and jwt_audience belong together");
        }
    }
    let keys = reader.text("jwt_keys", "the name of a file").map(PathBuf::from);
    let issuer = reader.text("jwt_issuer", "a string").map(str::to_owned);
    let audience = reader.text("jwt_audience", "a string").map(str::to_owned);
    let algorithms = reader.text("jwt_algorithms", "names of algorithms, separated by commas").unwrap_or_default();
    let algorithms = algorithms.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect();
    Some(JwtSettings { keys: keys?, issuer: issuer?, audience: audience?, algorithms })
}

/// Checks the key file and the algorithms, and records any problems.
#[cfg(not(madsim))]
pub fn check(jwt: Option<&JwtSettings>, reader: &mut Reader<'_>) {
    match jwt.map(identity::check) {
        Some(Err(error @ JwtError::Keys { .. })) => reader.bad("jwt_keys", format!("can't be used: {error}")),
        Some(Err(error @ JwtError::Unavailable { .. })) => {
            reader.bad("jwt_keys", format!("can't be used: {error}"));
            reader.problems.last_may_pass();
        }
        Some(Err(error @ JwtError::Algorithm(_))) => reader.bad("jwt_algorithms", format!("can't be used: {error}")),
        Some(Ok(())) | None => {}
    }
}
