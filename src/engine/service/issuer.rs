//! The settings of an issuer of tokens.

use std::path::PathBuf;

/// Somebody who gives JSON web tokens, beside this cluster's own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtSettings {
    /// A file with a public key, PEM, or with a JWKS document. It is read again when it changes.
    pub keys: PathBuf,
    /// `iss` must be this.
    pub issuer: String,
    /// `aud` must be this, or have it.
    pub audience: String,
    /// Names of the algorithms that are allowed; empty for all that are known.
    pub algorithms: Vec<String>,
}
