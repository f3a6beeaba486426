//! The errors in an issuer's settings.

use std::path::PathBuf;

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
    /// The key file is missing, unreadable or empty, which may pass.
    #[error("{} {why}", .file.display())]
    Unavailable {
        /// The file's path.
        file: PathBuf,
        /// The problem, worded to be printed after the path.
        why: String,
    },
    /// This algorithm isn't supported.
    #[error("{0:?} is not a supported algorithm; use RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 or EdDSA")]
    Algorithm(String),
}
