//! Explains why a handshake failed, and how to fix the cause.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

use crate::{
    reasons::{Refused, certificate, names},
    verifiers,
};

/// The message for a peer that connects without TLS to a port that requires it.
pub(crate) const PLAIN: &str = "it does not speak TLS, which this port requires";

/// Why a handshake failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HandshakeFailure {
    /// The two sides don't trust each other, or one of them doesn't speak TLS. An operator must fix
    /// the configuration.
    Untrusted(String),
    /// The connection broke, or the other side misbehaved.
    Broken(String),
    /// The other side closed the connection without an explanation.
    Closed,
}

/// This process's side in the failed handshake.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Side<'a> {
    /// This process is the client, and connected to `host` trusting the CAs in `ca`. `presents`
    /// says whether it has its own certificate, and `lacks` describes that certificate's
    /// [shortcomings](crate::reasons::shortcomings).
    Dialling { host: &'a str, ca: &'a str, presents: bool, lacks: Option<&'a str> },
    /// This process is the server, and trusts the CAs in `ca`.
    Serving { ca: &'a str, lacks: Option<&'a str> },
}

/// Explains why a handshake failed. Call it right after the failure and on the same thread, because
/// it takes the refused certificate from a thread-local.
pub(crate) fn explain(error: &io::Error, side: Side<'_>) -> HandshakeFailure {
    let refused = verifiers::refused();
    match tls_error(error) {
        Some(error) => explain_tls(error, side, refused.as_ref()),
        None if error.kind() == io::ErrorKind::UnexpectedEof => HandshakeFailure::Closed,
        None => HandshakeFailure::Broken(error.to_string()),
    }
}

fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref().and_then(|inner| inner.downcast_ref::<Error>())
}

fn explain_tls(error: &Error, side: Side<'_>, refused: Option<&Refused>) -> HandshakeFailure {
    let dialling = matches!(side, Side::Dialling { .. });
    match error {
        Error::InvalidCertificate(error) => HandshakeFailure::Untrusted(match side {
            Side::Dialling { host, ca, .. } => {
                format!("the server's certificate {}", describe_for_client(error, host, ca, refused))
            }
            Side::Serving { ca, .. } => format!("its certificate {}", certificate(error, ca, refused)),
        }),
        Error::NoCertificatesPresented => {
            HandshakeFailure::Untrusted("it presented no certificate, and one is required".to_owned())
        }
        Error::InvalidMessage(_) | Error::InappropriateMessage { .. } if dialling => HandshakeFailure::Untrusted(
            "the server does not speak TLS at this port: connect without TLS, or switch it on there".to_owned(),
        ),
        Error::InvalidMessage(_) => HandshakeFailure::Untrusted(PLAIN.to_owned()),
        Error::AlertReceived(alert) => explain_alert(*alert, side),
        Error::PeerIncompatible(why) => {
            HandshakeFailure::Untrusted(format!("no version or cipher of TLS in common: {why:?}"))
        }
        other => HandshakeFailure::Broken(other.to_string()),
    }
}

/// Explains the TLS alert with which the other side aborted the handshake.
fn explain_alert(alert: AlertDescription, side: Side<'_>) -> HandshakeFailure {
    let (Side::Dialling { lacks, .. } | Side::Serving { lacks, .. }) = side;
    // The alert gives no details, so suggest the known flaws of this side's certificate.
    let likely = lacks.map_or_else(String::new, |lacks| format!(": {lacks}"));
    let Side::Dialling { presents, .. } = side else {
        return match alert {
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate => {
                HandshakeFailure::Untrusted(format!("it refuses this server's certificate ({alert:?}){likely}"))
            }
            other => HandshakeFailure::Broken(format!("it broke off ({other:?})")),
        };
    };
    HandshakeFailure::Untrusted(match alert {
        AlertDescription::CertificateRequired => {
            "the server requires a client certificate: give one, with its key".to_owned()
        }
        AlertDescription::UnknownCA => {
            "the server does not know the CA that signed this side's certificate: take a certificate that is signed by a CA of the server"
                .to_owned()
        }
        AlertDescription::CertificateExpired => {
            "the server says that this side's certificate is expired, or not valid yet: renew it, and compare the clocks".to_owned()
        }
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::CertificateRevoked
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::AccessDenied
        | AlertDescription::DecryptError => format!("the server refuses this side's certificate ({alert:?}){likely}"),
        AlertDescription::HandshakeFailure if !presents => {
            "the server broke off the handshake; it may require a client certificate, and none was given".to_owned()
        }
        AlertDescription::HandshakeFailure
        | AlertDescription::ProtocolVersion
        | AlertDescription::NoApplicationProtocol => {
            format!("the server speaks another version of TLS, or another protocol ({alert:?})")
        }
        other => return HandshakeFailure::Broken(format!("the server broke off ({other:?})")),
    })
}

/// Describes why a client refuses a server's certificate, worded to follow "the server's
/// certificate".
fn describe_for_client(error: &CertificateError, host: &str, ca: &str, refused: Option<&Refused>) -> String {
    match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            let wrong = certificate(error, ca, refused);
            format!(
                "{wrong}: name the CA that signed it, or ask whether this is the right server; the certificate of an intermediate CA \
                 belongs in the server's file, after the server's certificate"
            )
        }
        CertificateError::NotValidForName => format!("is not for {host}: use a name that it is for"),
        CertificateError::NotValidForNameContext { presented, .. } if presented.is_empty() => format!(
            "is not for {host}, but for {}: have it signed with subjectAltName=DNS:… or IP:… for that host",
            names(presented)
        ),
        CertificateError::NotValidForNameContext { presented, .. } => {
            format!("is not for {host}, but for {}: use one of its names, or add this one to it", names(presented))
        }
        other => certificate(other, ca, refused),
    }
}
