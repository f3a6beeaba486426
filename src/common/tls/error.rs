//! Errors for unusable certificates. Their messages say how to fix the problem.

/// Why a certificate, key or CA file can't be used. Each message names the file, the problem and
/// the fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsError {
    /// The file is missing, or this process isn't allowed to read it.
    #[error("{file} can't be read: {why}")]
    Unreadable {
        /// The file's name.
        file: String,
        /// The operating system's error.
        why: String,
    },
    /// The file isn't PEM of the expected kind.
    #[error("{file} {why}")]
    Form {
        /// The file's name.
        file: String,
        /// The problem and its fix.
        why: String,
    },
    /// The key doesn't match the certificate.
    #[error(
        "the key in {key} does not belong to the first certificate in {cert}; use the key that the certificate was \
         issued for"
    )]
    Mismatch {
        /// The certificate's file.
        cert: String,
        /// The key's file.
        key: String,
    },
    /// The certificate has expired.
    #[error("the certificate in {file} expired at {at}; renew it")]
    Expired {
        /// The certificate's file.
        file: String,
        /// The expiry time, in UTC.
        at: String,
    },
    /// The certificate isn't valid yet.
    #[error("the certificate in {file} is not valid before {at}; is this machine's clock right?")]
    TooEarly {
        /// The certificate's file.
        file: String,
        /// The start of its validity, in UTC.
        at: String,
    },
    /// The other members or the clients would refuse the certificate.
    #[error("the certificate in {file} {why}")]
    Refused {
        /// The certificate's file.
        file: String,
        /// The problem and its fix.
        why: String,
    },
}
