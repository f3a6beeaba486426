//! Builds the messages that explain why a certificate was refused, and how to fix it.

use std::sync::Arc;

use rustls::{
    CertificateError, RootCertStore,
    pki_types::{CertificateDer, TrustAnchor},
};

use crate::details::{Details, algorithm, date, kind_of_curve, kind_of_key, name};

/// The part of a message that lists the supported signature algorithms.
const SIGNATURES: &str = "the CA must sign with SHA-256 or SHA-384 by a key of ECDSA P-256 or P-384, with one of those or SHA-512 by a key of \
     RSA (2048 bits or more), or with Ed25519";
/// The shortest RSA key that verifiers accept.
const RSA_BITS_MIN: u32 = 2048;
/// Maximum number of CAs that a message lists.
const CAS_SHOWN_MAX: usize = 4;

/// A refused certificate, with its chain and the CAs that it was verified against.
#[derive(Clone, Debug)]
pub(crate) struct Refused {
    /// The certificate, and the intermediate ones that came with it.
    pub(crate) chain: Vec<CertificateDer<'static>>,
    /// The CAs that it was verified against.
    pub(crate) roots: Arc<RootCertStore>,
}

impl Refused {
    pub(crate) fn new(own: &CertificateDer<'_>, between: &[CertificateDer<'_>], roots: &Arc<RootCertStore>) -> Self {
        let chain = std::iter::once(own).chain(between).map(|certificate| certificate.clone().into_owned()).collect();
        Self { chain, roots: roots.clone() }
    }

    /// Builds the part of a message that names the unknown issuer. It is worded to follow "is not
    /// signed by a CA in FILE".
    pub(crate) fn signer(&self) -> String {
        let mut links = self.chain.iter().filter_map(|certificate| Details::read(certificate));
        let Some(mut last) = links.next() else { return String::new() };
        for link in links {
            // Skip certificates in the file that aren't part of the chain.
            if link.subject == last.issuer && last.subject != last.issuer {
                last = link;
            }
        }
        let issuer = &last.issuer;
        if let Some(ca) = self.roots.roots.iter().find(|ca| name(&ca.subject) == *issuer) {
            return match short_key(ca) {
                Some(key) => format!(" with a key that is long enough: that of {issuer} is {key}, and {SIGNATURES}"),
                None => format!(", but by another one of the same name ({issuer}), with another key"),
            };
        }
        let known: Vec<_> = self.roots.roots.iter().take(CAS_SHOWN_MAX).map(|ca| name(&ca.subject)).collect();
        let more = if self.roots.len() > CAS_SHOWN_MAX { " and others" } else { "" };
        let signer = if last.subject == *issuer { "itself: " } else { "" };
        format!(" (it knows {}{more}), but by {signer}{issuer}", known.join("; "))
    }
}

fn short_key(ca: &TrustAnchor<'_>) -> Option<String> {
    let key = kind_of_key(&ca.subject_public_key_info)?;
    let bits: u32 = key.strip_prefix("RSA of ")?.split(' ').next()?.parse().ok()?;
    (bits < RSA_BITS_MIN).then_some(key)
}

/// Describes a certificate's problem, worded to follow "the certificate" in a message.
pub(crate) fn certificate(error: &CertificateError, ca: &str, refused: Option<&Refused>) -> String {
    match error {
        // `BadSignature` occurs if two CAs have the same name.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            format!("is not signed by a CA in {ca}{}", refused.map(Refused::signer).unwrap_or_default())
        }
        CertificateError::Expired => "ends before it begins, or is expired: renew it".to_owned(),
        CertificateError::ExpiredContext { not_after, .. } => format!("expired at {}: renew it", date(*not_after)),
        CertificateError::NotValidYet => "is not valid yet: compare the clocks".to_owned(),
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is not valid before {}: compare the clocks", date(*not_before))
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            format!("is for {}, and not for {}", names(presented), expected.to_str())
        }
        CertificateError::InvalidPurpose => "is not for this purpose, by its extended key usage".to_owned(),
        CertificateError::InvalidPurposeContext { required, presented } => {
            let presented: Vec<_> = presented.iter().map(ToString::to_string).collect();
            let presented = if presented.is_empty() { "nothing".to_owned() } else { presented.join(", ") };
            format!("is not for this purpose: its extended key usage names {presented}, and {required} is needed")
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { signature_algorithm_id, .. } => {
            format!("is signed with {}; {SIGNATURES}", algorithm(signature_algorithm_id))
        }
        CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
            signature_algorithm_id,
            public_key_algorithm_id,
        } => {
            let signature = algorithm(signature_algorithm_id);
            let key = kind_of_curve(public_key_algorithm_id).unwrap_or_else(|| algorithm(public_key_algorithm_id));
            format!("is signed with {signature} by a key of {key}; {SIGNATURES}")
        }
        CertificateError::BadEncoding => "is damaged, or not an X.509 certificate: issue and copy it again".to_owned(),
        CertificateError::Other(other) => {
            let own = refused.and_then(|refused| refused.chain.first()).and_then(|own| Details::read(own));
            match other.0.downcast_ref::<webpki::Error>() {
                Some(error) => describe_webpki(error, own.as_ref()),
                None => format!("is not acceptable: {other}"),
            }
        }
        other => format!("is not acceptable: {other}"),
    }
}

/// Describes the webpki errors that rustls passes through unchanged.
fn describe_webpki(error: &webpki::Error, own: Option<&Details>) -> String {
    use webpki::Error;
    match error {
        Error::UnsupportedCertVersion => {
            let version = own.map_or_else(|| "an old version".to_owned(), |own| format!("version {}", own.version));
            format!(
                "has {version} of X.509, which has no extensions, and version 3 is needed, with the hosts in subjectAltName: \
                 `openssl x509 -req` makes one if -extfile names a file with a line such as subjectAltName=DNS:host.example,IP:127.0.0.1"
            )
        }
        Error::CaUsedAsEndEntity => {
            "is a CA certificate (basicConstraints CA:TRUE), and one with CA:FALSE is needed: let that CA sign \
             another one, or make it with `openssl req -x509 -addext basicConstraints=critical,CA:FALSE`"
                .to_owned()
        }
        Error::EndEntityUsedAsCa => {
            "is signed by a certificate that isn't a CA's: that one needs basicConstraints CA:TRUE".to_owned()
        }
        Error::PathLenConstraintViolated => {
            "has more intermediate CAs above it than one of them allows (pathlen in its basicConstraints)".to_owned()
        }
        Error::NameConstraintViolation => {
            "is for a name for which one of its CAs may not sign (nameConstraints): take another name, or another CA"
                .to_owned()
        }
        Error::UnsupportedCriticalExtension => {
            let unknown = own.map(|own| own.unknown.join(", ")).filter(|unknown| !unknown.is_empty());
            let unknown = unknown.map_or_else(String::new, |unknown| format!(" ({unknown})"));
            format!(
                "has a critical extension that isn't known here{unknown}: reissue it without the extension, or \
                 mark the extension as not critical"
            )
        }
        Error::EmptyEkuExtension => {
            "has an extended key usage that names nothing: leave the extension out, or name serverAuth or clientAuth"
                .to_owned()
        }
        Error::SignatureAlgorithmMismatch => {
            "names two different algorithms for its one signature: have it signed again".to_owned()
        }
        Error::MaximumPathDepthExceeded
        | Error::MaximumPathBuildCallsExceeded
        | Error::MaximumSignatureChecksExceeded
        | Error::MaximumNameConstraintComparisonsExceeded => {
            "comes with too many intermediate certificates: put only its own chain into its file".to_owned()
        }
        other => format!("has contents that X.509 doesn't allow ({other:?}): have it signed again"),
    }
}

/// Describes flaws for which the other side may refuse a certificate. Only flaws that can be found
/// without a CA are covered.
pub(crate) fn shortcomings(own: &CertificateDer<'_>, serves: bool) -> Option<String> {
    let own = Details::read(own)?;
    let purpose = if serves { "serverAuth" } else { "clientAuth" };
    let mut found = Vec::new();
    if own.is_ca {
        found.push("it is a CA certificate (basicConstraints CA:TRUE), and CA:FALSE is needed".to_owned());
    }
    if let Some(purposes) = own.purposes.filter(|purposes| !purposes.iter().any(|named| named == purpose)) {
        found.push(format!("its extended key usage is {}, and {purpose} is needed", purposes.join(", ")));
    }
    if serves && !own.has_names {
        found.push(format!(
            "it has no subjectAltName, where clients look for the host, and not in {}: DNS:host or IP:address is needed there",
            own.subject
        ));
    }
    if !own.unknown.is_empty() {
        found.push(format!("it has critical extensions that few clients support ({})", own.unknown.join(", ")));
    }
    (!found.is_empty()).then(|| found.join("; "))
}

/// Formats a certificate's host names for a message. The input has the verifier's form, such as
/// `DnsName("a")` or `IpAddress(127.0.0.1)`, and is untrusted.
pub(crate) fn names(presented: &[String]) -> String {
    const SHOWN_MAX: usize = 8;
    let bare = |name: &String| {
        let inner = name.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')')).unwrap_or(name);
        inner.trim_matches('"').escape_debug().to_string()
    };
    match presented {
        [] => "no host at all, since it has no subjectAltName".to_owned(),
        some => some.iter().take(SHOWN_MAX).map(bare).collect::<Vec<_>>().join(", "),
    }
}
