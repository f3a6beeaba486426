//! Describes certificates for error messages. Only webpki decides whether a certificate is valid.

use std::time::{Duration, UNIX_EPOCH};

use rustls::pki_types::UnixTime;
use x509_parser::{
    asn1_rs::{BitString, FromDer, Oid},
    certificate::X509Certificate,
    extensions::ParsedExtension,
    public_key::RSAPublicKey,
    x509::{AlgorithmIdentifier, AttributeTypeAndValue, X509Name},
};

use crate::subject;

/// The fields of a certificate that messages mention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Details {
    /// The X.509 version: 1, 2 or 3. Only version 3 has extensions.
    pub(crate) version: u32,
    /// The subject, as [`name`] writes it.
    pub(crate) subject: String,
    pub(crate) issuer: String,
    /// The signature's algorithm, such as `SHA-256 with RSA`.
    pub(crate) signature: String,
    /// The key's type, such as `RSA of 2048 bits`.
    pub(crate) key: String,
    pub(crate) is_ca: bool,
    /// The extended key usage. `None` if the certificate lacks that extension, in which case every
    /// purpose is allowed.
    pub(crate) purposes: Option<Vec<String>>,
    /// Whether the certificate has a subjectAltName, the only place where verifiers look for hosts.
    pub(crate) has_names: bool,
    /// Critical extensions that webpki doesn't support.
    pub(crate) unknown: Vec<String>,
}

/// Extensions that webpki understands.
const SUPPORTED: [&str; 6] = ["2.5.29.15", "2.5.29.17", "2.5.29.19", "2.5.29.30", "2.5.29.31", "2.5.29.37"];

/// The names that OpenSSL and CAs use for common object identifiers (OIDs).
const NAMES: &[(&str, &str)] = &[
    ("1.2.840.113549.1.1.4", "MD5 with RSA"),
    ("1.2.840.113549.1.1.5", "SHA-1 with RSA"),
    ("1.2.840.113549.1.1.10", "RSA-PSS"),
    ("1.2.840.113549.1.1.11", "SHA-256 with RSA"),
    ("1.2.840.113549.1.1.12", "SHA-384 with RSA"),
    ("1.2.840.113549.1.1.13", "SHA-512 with RSA"),
    ("1.2.840.113549.1.1.14", "SHA-224 with RSA"),
    ("1.2.840.10045.4.1", "SHA-1 with ECDSA"),
    ("1.2.840.10045.4.3.1", "SHA-224 with ECDSA"),
    ("1.2.840.10045.4.3.2", "SHA-256 with ECDSA"),
    ("1.2.840.10045.4.3.3", "SHA-384 with ECDSA"),
    ("1.2.840.10045.4.3.4", "SHA-512 with ECDSA"),
    ("1.2.840.113549.1.1.1", "RSA"),
    ("1.2.840.10045.2.1", "ECDSA"),
    ("1.2.840.10045.3.1.7", "P-256"),
    ("1.3.132.0.10", "secp256k1"),
    ("1.3.132.0.34", "P-384"),
    ("1.3.132.0.35", "P-521"),
    ("1.3.101.112", "Ed25519"),
    ("1.3.101.113", "Ed448"),
    ("1.2.840.10040.4.1", "DSA"),
    ("1.2.840.10040.4.3", "SHA-1 with DSA"),
    ("2.16.840.1.101.3.4.3.2", "SHA-256 with DSA"),
    ("1.3.6.1.5.5.7.3.1", "serverAuth"),
    ("1.3.6.1.5.5.7.3.2", "clientAuth"),
    ("1.3.6.1.5.5.7.3.3", "codeSigning"),
    ("1.3.6.1.5.5.7.3.4", "emailProtection"),
    ("1.3.6.1.5.5.7.3.8", "timeStamping"),
    ("1.3.6.1.5.5.7.3.9", "OCSPSigning"),
    ("2.5.29.37.0", "anyExtendedKeyUsage"),
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
];

/// Returns an OID's usual name, or else its dotted numbers.
fn usual_name(identifier: &Oid<'_>) -> String {
    let numbers = identifier.to_id_string();
    NAMES.iter().find(|(own, _)| *own == numbers).map_or(numbers, |(_, name)| (*name).to_owned())
}

impl Details {
    /// Parses a certificate in DER. Returns `None` if it is malformed.
    pub(crate) fn read(certificate: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
        let (key, written) = (certificate.public_key(), |name: &X509Name<'_>| joined(name.iter_attributes()));
        let mut details = Self {
            version: certificate.version().0.saturating_add(1),
            subject: written(certificate.subject()),
            issuer: written(certificate.issuer()),
            signature: usual_name(&certificate.signature_algorithm.algorithm),
            key: key_type(&key.algorithm, &key.subject_public_key)?,
            is_ca: certificate.is_ca(),
            purposes: None,
            has_names: false,
            unknown: Vec::new(),
        };
        for extension in certificate.extensions() {
            let identifier = extension.oid.to_id_string();
            match extension.parsed_extension() {
                ParsedExtension::SubjectAlternativeName(_) => details.has_names = true,
                // Parse the raw extension again, because x509-parser's form loses the order of the
                // purposes.
                ParsedExtension::ExtendedKeyUsage(_) => {
                    let purposes = <Vec<Oid<'_>>>::from_der(extension.value).ok();
                    details.purposes = purposes.map(|(_, purposes)| purposes.iter().map(usual_name).collect());
                }
                _ if extension.critical && !SUPPORTED.contains(&&*identifier) => details.unknown.push(identifier),
                _ => {}
            }
        }
        Some(details)
    }
}

/// Formats a subject, given in webpki's raw form, as text such as `CN=ca, O=Example`.
pub(crate) fn name(contents: &[u8]) -> String {
    joined(subject::parts(contents).unwrap_or_default().iter().flat_map(|part| part.iter()))
}

/// Joins a name's attributes into one string. Escapes the values, because a certificate's author
/// can put anything there.
fn joined<'a>(attributes: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>) -> String {
    let parts = attributes.map(|attribute| {
        let text = String::from_utf8_lossy(attribute.as_slice());
        format!("{}={}", usual_name(attribute.attr_type()), text.escape_debug())
    });
    let parts: Vec<String> = parts.collect();
    if parts.is_empty() { "an empty name".to_owned() } else { parts.join(", ") }
}

/// Names an algorithm, given the contents of its AlgorithmIdentifier.
pub(crate) fn algorithm(contents: &[u8]) -> String {
    usual_name(&Oid::from_der(contents).map_or_else(|_| Oid::new(contents.into()), |(_, identifier)| identifier))
}

/// Names an elliptic curve's key, given the contents of its AlgorithmIdentifier.
pub(crate) fn kind_of_curve(contents: &[u8]) -> Option<String> {
    let (parameters, kind) = Oid::from_der(contents).ok()?;
    Some(format!("{} {}", usual_name(&kind), usual_name(&Oid::from_der(parameters).ok()?.1)))
}

/// Names the type of a public key, given the contents of its subjectPublicKeyInfo.
pub(crate) fn kind_of_key(contents: &[u8]) -> Option<String> {
    let (key, algorithm) = AlgorithmIdentifier::from_der(contents).ok()?;
    key_type(&algorithm, &BitString::from_der(key).ok()?.1)
}

fn key_type(algorithm: &AlgorithmIdentifier<'_>, key: &BitString<'_>) -> Option<String> {
    let kind = usual_name(&algorithm.algorithm);
    Some(match &*kind {
        "RSA" => {
            let modulus = RSAPublicKey::from_der(&key.data).ok()?.1.modulus;
            let first = modulus.iter().position(|byte| *byte != 0)?;
            format!("RSA of {} bits", (modulus.len() - first) * 8 - modulus[first].leading_zeros() as usize)
        }
        "ECDSA" => {
            let curve = algorithm.parameters.as_ref().and_then(|curve| curve.as_oid().ok());
            format!("ECDSA {}", curve.map_or_else(|| "of an unnamed curve".to_owned(), |curve| usual_name(&curve)))
        }
        _ => kind,
    })
}

/// Formats a time in UTC.
pub(crate) fn date(time: UnixTime) -> String {
    let at = UNIX_EPOCH.checked_add(Duration::from_secs(time.as_secs()));
    at.filter(|_| time.as_secs() < 253_402_300_800)
        .map_or_else(|| "the end of time".to_owned(), |at| humantime::format_rfc3339_seconds(at).to_string())
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, CustomExtension, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
        PKCS_ECDSA_P384_SHA384,
    };

    use super::*;

    #[test]
    fn details_name_the_issuer_and_the_purposes() {
        let mut ca = CertificateParams::new(Vec::new()).unwrap();
        ca.distinguished_name.push(DnType::CommonName, "own \"ca\"");
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384).unwrap();
        let issuer = Issuer::new(ca.clone(), key);
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "Example");
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let mut strange = CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0]);
        strange.set_criticality(true);
        params.custom_extensions = vec![strange];
        let signed =
            params.signed_by(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(), &issuer).unwrap();
        let details = Details::read(signed.der()).unwrap();
        assert_eq!(
            details,
            Details {
                version: 3,
                subject: "O=Example".to_owned(),
                issuer: "CN=own \\\"ca\\\"".to_owned(),
                signature: "SHA-384 with ECDSA".to_owned(),
                key: "ECDSA P-256".to_owned(),
                is_ca: false,
                purposes: Some(vec!["clientAuth".to_owned()]),
                has_names: true,
                unknown: vec!["1.2.3.4".to_owned()],
            }
        );
        let own = ca.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let own = Details::read(own.der()).unwrap();
        assert!(own.is_ca && !own.has_names && own.purposes.is_none() && own.subject == own.issuer);
        assert_eq!(Details::read(&signed.der()[..40]), None);
    }
}
