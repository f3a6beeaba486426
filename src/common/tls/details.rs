//! What a certificate says of itself, for messages about one that can't be used. Nothing is decided
//! by it: that is webpki's business.

use crate::der::{dotted, element, elements, expect, tag};

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Details {
    /// Of X.509: 1, 2 or 3. Only the third has extensions.
    pub(crate) version: u8,
    /// Whom it is for, as [`name`] writes it.
    pub(crate) subject: String,
    /// The issuer.
    pub(crate) issuer: String,
    /// With what it was signed, such as `SHA-256 with RSA`.
    pub(crate) signature: String,
    /// The kind of its key, such as `RSA of 2048 bits`.
    pub(crate) key: String,
    /// Its basic constraints say that it is a CA's.
    pub(crate) is_ca: bool,
    /// What it is for, by its extended key usage; `None` without that extension, which allows
    /// everything.
    pub(crate) purposes: Option<Vec<String>>,
    /// It has a subjectAltName, the only place in which hosts are looked for.
    pub(crate) has_names: bool,
    /// Critical extensions that no verifier here knows.
    pub(crate) unknown: Vec<String>,
}

/// Extensions that webpki understands.
const KNOWN: [&str; 6] = [KEY_USAGE, ALT_NAME, BASIC_CONSTRAINTS, "2.5.29.30", "2.5.29.31", EXTENDED_KEY_USAGE];
const KEY_USAGE: &str = "2.5.29.15";
const ALT_NAME: &str = "2.5.29.17";
const BASIC_CONSTRAINTS: &str = "2.5.29.19";
const EXTENDED_KEY_USAGE: &str = "2.5.29.37";

/// Names of identifiers that people know from OpenSSL or their CA.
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

/// The usual name of an identifier, or its numbers.
pub(crate) fn known(identifier: &[u8]) -> String {
    let numbers = dotted(identifier);
    NAMES.iter().find(|(own, _)| *own == numbers).map_or(numbers, |(_, name)| (*name).to_owned())
}

impl Details {
    /// Reads a certificate. `None` if it is none.
    pub(crate) fn read(certificate: &[u8]) -> Option<Self> {
        let (signed, _) = expect(tag::SEQUENCE, certificate)?;
        let (fields, rest) = expect(tag::SEQUENCE, signed)?;
        let (algorithm, _) = expect(tag::SEQUENCE, rest)?;
        // Version 1 is the default, and isn't written.
        let (version, fields) = match element(fields)? {
            (0xa0, version, fields) => (expect(tag::INTEGER, version)?.0.first()?.checked_add(1)?, fields),
            _ => (1, fields),
        };
        let (_, fields) = expect(tag::INTEGER, fields)?;
        let (_, fields) = expect(tag::SEQUENCE, fields)?;
        let (issuer, fields) = expect(tag::SEQUENCE, fields)?;
        let (_validity, fields) = expect(tag::SEQUENCE, fields)?;
        let (subject, fields) = expect(tag::SEQUENCE, fields)?;
        let (key, fields) = expect(tag::SEQUENCE, fields)?;
        let mut details = Self {
            version,
            subject: name(subject),
            issuer: name(issuer),
            signature: known(expect(tag::OBJECT_IDENTIFIER, algorithm)?.0),
            key: kind_of_key(key)?,
            is_ca: false,
            purposes: None,
            has_names: false,
            unknown: Vec::new(),
        };
        let extensions = elements(fields).find_map(|(tag, contents)| (tag == 0xa3).then_some(contents));
        let extensions = extensions.and_then(|extensions| expect(tag::SEQUENCE, extensions));
        for (_, extension) in extensions.into_iter().flat_map(|(extensions, _)| elements(extensions)) {
            details.add(extension);
        }
        Some(details)
    }

    fn add(&mut self, extension: &[u8]) -> Option<()> {
        let (identifier, rest) = expect(tag::OBJECT_IDENTIFIER, extension)?;
        let (is_critical, rest) = match expect(tag::BOOLEAN, rest) {
            Some((value, rest)) => (value != [0], rest),
            None => (false, rest),
        };
        let (value, _) = expect(tag::OCTET_STRING, rest)?;
        let identifier = dotted(identifier);
        match &*identifier {
            ALT_NAME => self.has_names = true,
            BASIC_CONSTRAINTS => {
                let (constraints, _) = expect(tag::SEQUENCE, value)?;
                self.is_ca = expect(tag::BOOLEAN, constraints).is_some_and(|(value, _)| value != [0]);
            }
            EXTENDED_KEY_USAGE => {
                let (purposes, _) = expect(tag::SEQUENCE, value)?;
                self.purposes = Some(elements(purposes).map(|(_, purpose)| known(purpose)).collect());
            }
            other if is_critical && !KNOWN.contains(&other) => self.unknown.push(identifier),
            _ => {}
        }
        Some(())
    }
}

/// A subject or an issuer, such as `CN=ca, O=Example`. Its author could put anything there.
pub(crate) fn name(subject: &[u8]) -> String {
    let pairs = elements(subject).flat_map(|(_, set)| elements(set));
    let parts = pairs.filter_map(|(_, pair)| {
        let (identifier, value) = expect(tag::OBJECT_IDENTIFIER, pair)?;
        let (_, text, _) = element(value)?;
        Some(format!("{}={}", known(identifier), String::from_utf8_lossy(text).escape_debug()))
    });
    let parts: Vec<String> = parts.collect();
    if parts.is_empty() { "an empty name".to_owned() } else { parts.join(", ") }
}

/// The kind of a public key, by the contents of its subjectPublicKeyInfo.
pub(crate) fn kind_of_key(key: &[u8]) -> Option<String> {
    let (algorithm, key) = expect(tag::SEQUENCE, key)?;
    let (identifier, parameters) = expect(tag::OBJECT_IDENTIFIER, algorithm)?;
    let kind = known(identifier);
    Some(match &*kind {
        "RSA" => format!("RSA of {} bits", rsa_bits(key)?),
        "ECDSA" => {
            let curve = expect(tag::OBJECT_IDENTIFIER, parameters);
            format!("ECDSA {}", curve.map_or_else(|| "of an unnamed curve".to_owned(), |(curve, _)| known(curve)))
        }
        _ => kind,
    })
}

/// The length of the modulus, which is the first number of the key.
fn rsa_bits(key: &[u8]) -> Option<usize> {
    let (bits, _) = expect(tag::BIT_STRING, key)?;
    let (numbers, _) = expect(tag::SEQUENCE, bits.get(1..)?)?;
    let (modulus, _) = expect(tag::INTEGER, numbers)?;
    let significant = modulus.iter().position(|byte| *byte != 0)?;
    let bytes = modulus.get(significant..)?;
    Some(bytes.len() * 8 - bytes.first()?.leading_zeros() as usize)
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, CustomExtension, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
        PKCS_ECDSA_P384_SHA384,
    };

    use super::*;

    #[test]
    fn a_certificate_says_who_signed_it_and_for_what() {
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
        let signed = params.signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap();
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
