//! Extracts the name and the subject from a certificate. A server identifies its clients by these
//! two values.

use rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;
use x509_parser::{
    asn1_rs::{FromDer, Tag, ToDer},
    oid_registry::OID_X509_COMMON_NAME,
    x509::{AttributeTypeAndValue, RelativeDistinguishedName},
};

/// The ASN.1 string types in which ASCII text has the same bytes as in UTF-8.
const STRINGS: [Tag; 4] = [Tag::Utf8String, Tag::PrintableString, Tag::Ia5String, Tag::TeletexString];
/// The attributes that RFC 2253 writes by name.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Returns the name that identifies a certificate's holder: its SPIFFE id, or else its common name,
/// or else its first URI or DNS name.
///
/// The SPIFFE id comes first, because SPIFFE issuers may give many programs the same DNS name as
/// their common name.
pub fn name(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let spiffe_id = certificate.valid_uri_names().find(|uri| is_spiffe_id(uri)).map(str::to_owned);
    let other = || certificate.valid_uri_names().chain(certificate.valid_dns_names()).next().map(str::to_owned);
    spiffe_id.or_else(|| common_name(certificate.subject())).or_else(other).filter(|name| !name.is_empty())
}

/// The whole subject in the form of RFC 2253, as Java writes it: `CN=kafka,O=prod`.
pub fn whole(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let part =
        |part: &RelativeDistinguishedName<'_>| Some(part.iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+"));
    Some(parts(certificate.subject())?.iter().rev().map(part).collect::<Option<Vec<_>>>()?.join(","))
}

/// Parses a subject in the form that webpki returns, which omits the header of the outer ASN.1
/// sequence.
pub(crate) fn parts(mut contents: &[u8]) -> Option<Vec<RelativeDistinguishedName<'_>>> {
    let mut parts = Vec::new();
    while !contents.is_empty() {
        let (rest, part) = RelativeDistinguishedName::from_der(contents).ok()?;
        contents = rest;
        parts.push(part);
    }
    Some(parts)
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let (identifier, value) = (attribute.attr_type().to_id_string(), attribute.attr_value());
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == identifier).map(|(_, keyword)| *keyword);
    let text = match (value.tag(), value.data.as_chunks()) {
        (Tag::BmpString, (pairs, [])) => {
            String::from_utf16(&pairs.iter().copied().map(u16::from_be_bytes).collect::<Vec<_>>()).ok()
        }
        (tag, _) => String::from_utf8(value.data.to_vec()).ok().filter(|_| STRINGS.contains(&tag)),
    };
    Some(match (keyword, text) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escaped(&text)),
        _ => {
            let digits: Vec<_> = value.to_der_vec().ok()?.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}=#{}", keyword.unwrap_or(&identifier), digits.concat())
        }
    })
}

fn escaped(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(BLANKS).len()..text.trim_end_matches(BLANKS).len();
    let escape = |(at, char): (usize, char)| match char {
        '\0' => "\\00".to_owned(),
        _ if ",=+<>#;\"\\".contains(char) || !inner.contains(&at) => format!("\\{char}"),
        _ => char.to_string(),
    };
    text.char_indices().map(escape).collect()
}

/// Whether a URI is a SPIFFE id. URI schemes are case-insensitive.
fn is_spiffe_id(uri: &str) -> bool {
    const SCHEME: &str = "spiffe://";
    uri.get(..SCHEME.len()).is_some_and(|scheme| scheme.eq_ignore_ascii_case(SCHEME))
}

fn common_name(subject: &[u8]) -> Option<String> {
    let parts = parts(subject)?;
    let name = parts.iter().flat_map(|part| part.iter()).find(|attribute| {
        *attribute.attr_type() == OID_X509_COMMON_NAME && STRINGS.contains(&attribute.attr_value().tag())
    })?;
    String::from_utf8(name.as_slice().to_vec()).ok()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair, SanType};

    use super::*;

    /// Creates a certificate with these alternative names. Names with a colon become URIs.
    fn certificate(common_name: Option<&str>, names: &[&str]) -> CertificateDer<'static> {
        let name = |name: &&str| match name.contains(':') {
            true => SanType::URI((*name).try_into().unwrap()),
            false => SanType::DnsName((*name).try_into().unwrap()),
        };
        let mut params = CertificateParams::default();
        params.subject_alt_names = names.iter().map(name).collect();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "o".repeat(200));
        if let Some(common_name) = common_name {
            params.distinguished_name.push(DnType::CommonName, common_name);
        }
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().into()
    }

    #[test]
    fn the_common_name_comes_before_others() {
        assert_eq!(name(&certificate(Some("größe"), &["a.example"])).as_deref(), Some("größe"));
        assert_eq!(name(&certificate(None, &["a.example"])).as_deref(), Some("a.example"));
        assert_eq!(name(&certificate(Some("web"), &["https://a.example"])).as_deref(), Some("web"));
        assert_eq!(name(&certificate(None, &[])), None);
    }

    #[test]
    fn the_whole_subject_begins_with_its_last_part() {
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 5]), "7");
        params.distinguished_name.push(DnType::OrganizationName, " Größe, Inc. ");
        params.distinguished_name.push(DnType::CommonName, "kafka,O=prod");
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap().into();
        assert_eq!(whole(&certificate).unwrap(), r"CN=kafka\,O\=prod,O=\ Größe\, Inc.\ ,2.5.4.5=#0c0137");
    }

    #[test]
    fn a_spiffe_id_comes_before_the_common_name() {
        let id = "spiffe://example.org/ns/shop/sa/web";
        for common_name in [None, Some("web.example")] {
            let found = name(&certificate(common_name, &["web.example", "https://web.example", id]));
            assert_eq!(found.as_deref(), Some(id));
        }
    }
}
