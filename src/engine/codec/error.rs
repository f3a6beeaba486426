//! The error type of all decoders.

/// The data is damaged, or was written by a newer version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes aren't a protobuf message of this type.
    #[error("not a {what}: {error}")]
    Protobuf {
        /// The message's type.
        what: &'static str,
        /// prost's error.
        error: prost::DecodeError,
    },
    /// A required field is missing, or has a value that this version doesn't know.
    #[error("{0} is missing or of a newer version")]
    Missing(&'static str),
    /// A number is out of range.
    #[error("{0} is out of range")]
    Range(&'static str),
}

impl From<DecodeError> for std::io::Error {
    fn from(error: DecodeError) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, error)
    }
}
