//! The settings for JSON web tokens.

use std::path::PathBuf;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtSettings {
    /// A file with a PEM public key or a JWKS document. It is read again when it changes.
    pub keys: PathBuf,
    /// The required `iss` claim.
    pub issuer: String,
    /// The audience that the `aud` claim must equal or contain.
    pub audience: String,
    /// The names of the allowed algorithms; empty for all supported ones.
    pub algorithms: Vec<String>,
}
